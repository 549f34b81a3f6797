package libpq

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/jackc/pgservicefile"

	"github.com/keelson-io/keelson/internal/base/smallfile"
)

// sslModes are in the order of their strictness.
var sslModes = []string{"disable", "allow", "prefer", "require", "verify-ca", "verify-full"}

// service is a section of a service file.
type service struct {
	file    string
	params  map[string]string
	warning string
}

// findService looks for a service in the file of the user, and then in that of the machine.
func findService(file, name string) (service, error) {
	files := []string{file}
	if dir := os.Getenv("PGSYSCONFDIR"); dir != "" {
		files = append(files, filepath.Join(dir, "pg_service.conf"))
	}
	for _, file := range files {
		text, err := smallfile.Read(file, smallfile.MaxText)
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		var all *pgservicefile.Servicefile
		if err == nil {
			all, err = pgservicefile.ParseServicefile(bytes.NewReader(text))
		}
		if err != nil {
			return service{}, fmt.Errorf("service file %s: %w", file, err)
		}
		if last, err := all.GetService(name); err == nil {
			s := service{file: file, params: last.Settings}
			s.reconcile(firstValues(string(text), name))
			return s, nil
		}
	}
	return service{}, fmt.Errorf("service: %s does not have this service", strings.Join(files, " or "))
}

// firstValues reads a service as libpq does: the first section, and the first value of a keyword.
func firstValues(text, name string) map[string]string {
	var values map[string]string
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		keyword, value, ok := strings.Cut(line, "=")
		keyword = strings.TrimSpace(keyword)
		switch _, repeated := values[keyword]; {
		case values == nil:
			if line == "["+name+"]" {
				values = make(map[string]string)
			}
		case strings.HasPrefix(line, "[") && strings.HasSuffix(line, "]"):
			return values
		case ok && !repeated && !strings.HasPrefix(line, "#"):
			values[keyword] = strings.TrimSpace(value)
		}
	}
	return values
}

// reconcile compares the last values with the first. The last ones stay, or an upgrade could move
// a server to another database. But a repeat must not weaken TLS for the same server.
func (s *service) reconcile(first map[string]string) {
	both := maps.Clone(s.params)
	maps.Copy(both, first)
	differ := slices.DeleteFunc(slices.Sorted(maps.Keys(both)), func(name string) bool { return first[name] == s.params[name] })
	if len(differ) == 0 {
		return
	}
	uses := "the last"
	sameServer := !slices.ContainsFunc(differ, func(name string) bool { return name == "host" || name == "hostaddr" || name == "port" })
	if mode := slices.Index(sslModes, first["sslmode"]); sameServer && mode > max(slices.Index(sslModes, s.params["sslmode"]), slices.Index(sslModes, "prefer")) {
		s.params["sslmode"], uses = first["sslmode"], "the last, but the stricter sslmode"
	}
	s.warning = fmt.Sprintf("the service file %s repeats a section or keyword with different values for %s; psql uses the first, and keelson %s: remove the repeat",
		s.file, strings.Join(differ, ", "), uses)
}

// Warnings describes parameters that are accepted, but are probably mistakes. It reads the service file.
func (u *URL) Warnings() []string {
	_, service, err := u.collect()
	if err != nil {
		return nil // Config says why
	}
	var warnings []string
	if service.warning != "" {
		warnings = append(warnings, service.warning)
	}
	if u.twoSchemas {
		warnings = append(warnings, "the URL names more than one schema, and keelson uses the last: remove the others")
	}
	return warnings
}
