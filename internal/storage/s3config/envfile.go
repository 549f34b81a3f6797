package s3config

import (
	"regexp"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/base/smallfile"
)

var (
	assignment = regexp.MustCompile(`^\s*(?:export\s+)?(\w+)\s*=\s*(.*?)\s*$`)
	comment    = regexp.MustCompile(`\s+#.*`)
	quoted     = regexp.MustCompile(`"([^"]*)"|'([^']*)'`)
)

// ReadEnvFile returns the variables in a file, or none if path is empty.
func ReadEnvFile(path string) (map[string]string, error) {
	if path == "" {
		return map[string]string{}, nil
	}
	text, err := smallfile.ReadSecret(path)
	return ParseEnv(text), err
}

// ParseEnv reads variables as people write them for systemd or for a shell. Like systemd, it
// ignores other lines. The sed command in packaging/systemd gives systemd the same result.
func ParseEnv(text string) map[string]string {
	variables := map[string]string{}
	for line := range strings.Lines(strings.NewReplacer("\ufeff", "", "\\\n", "", "\\\r\n", "").Replace(text)) {
		found := assignment.FindStringSubmatch(line)
		if found == nil {
			continue
		}
		name, value := found[1], found[2]
		if strings.HasPrefix(name, "AWS_") { // a database's password may contain " #"
			value = comment.ReplaceAllString(value, "")
		}
		variables[name] = quoted.ReplaceAllString(value, "$1$2")
	}
	return variables
}

// HasKeys reports whether the variables have static credentials.
func HasKeys(environ []string) bool {
	return slices.ContainsFunc(environ, func(pair string) bool { return strings.HasPrefix(pair, "AWS_ACCESS_KEY_ID=") })
}
