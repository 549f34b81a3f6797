package config

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"

	"github.com/keelson-io/keelson/internal/base/units"
	"github.com/keelson-io/keelson/internal/config/generated"
	"github.com/keelson-io/keelson/internal/config/yamlfile"
	"github.com/keelson-io/keelson/internal/storage/layout"
)

// fileValue is a value from a file, in the syntax of its flag.
type fileValue struct {
	text  string
	path  string
	line  int
	unset bool // the key has no value
}

// origin says where the value of the flag called name is written.
func (v fileValue) origin(name string) string {
	return fmt.Sprintf("%s, line %d: %s", v.path, v.line, name)
}

// fileToRead returns the configuration file, or the candidate for it that keelson --check-config names.
func (c *Config) fileToRead(fs *pflag.FlagSet) string {
	if fs.Changed("check-config") {
		return fs.Lookup("check-config").Value.String()
	}
	return c.ConfigFile
}

// readFile reads a file together with the generated and inherited settings of the configuration file.
// dataDir is that of a flag or a variable, if there is one.
func (c *Config) readFile(path string, fs *pflag.FlagSet, dataDir string) (map[string]fileValue, error) {
	content, err := yamlfile.Read(path)
	if err != nil {
		return nil, Usagef("--config-file: %s", err)
	}
	own, err := c.parseFile(path, content, fs)
	if err != nil {
		return nil, err
	}
	settings, err := generated.Read(c.ConfigFile)
	if err != nil {
		return nil, Usagef("%s", err)
	}
	inheritedPath := generated.InheritedPath(c.ConfigFile, filepath.Join(cmp.Or(dataDir, own["data-dir"].text), layout.Inherited))
	inherited, err := settings.Inherited(inheritedPath, content)
	if err != nil {
		return nil, Usagef("%s", err)
	}
	values := map[string]fileValue{}
	maps.Copy(values, own)
	if err := override(values, settings.InEffect(content), generated.Path(c.ConfigFile), fs); err != nil {
		return nil, err
	}
	return values, override(values, inherited, inheritedPath, fs)
}

// override applies the settings that keelson has stored in the file at path.
func override(values map[string]fileValue, stored map[string]string, path string, fs *pflag.FlagSet) error {
	for name, text := range stored {
		switch {
		case text == "":
			delete(values, name)
		case fs.Lookup(name) == nil:
			return Usagef("%s, line %d: %s", path, generated.Line(path, name), unknownKey(name, fs))
		default:
			values[name] = fileValue{text: text, path: path, line: generated.Line(path, name)}
		}
	}
	return nil
}

// parseFile parses a YAML or JSON mapping from flag names to values. A list may be a sequence
// or comma-separated text. Errors are reported together.
func (c *Config) parseFile(path string, content []byte, fs *pflag.FlagSet) (map[string]fileValue, error) {
	root, err := yamlfile.Parse(content)
	if errors.Is(err, yamlfile.ErrSyntax) {
		err = explainSyntaxError(content, err)
	}
	switch {
	case err != nil:
		return nil, Usagef("%s: %s", path, err)
	case root == nil || isNull(root):
		return nil, nil
	case root.Kind != yaml.MappingNode:
		return nil, Usagef("%s, line %d: write a mapping such as \"data-dir: /var/lib/keelson\"", path, root.Line)
	}
	f := &fileParser{path: path, fs: fs, values: make(map[string]fileValue)}
	f.read(root)
	c.Warnings = append(c.Warnings, f.warnings...)
	if len(f.errs) > 0 {
		return nil, usageLines(f.errs)
	}
	return f.values, nil
}

// maxFileErrors ends the reading of a file that is probably no settings file at all.
const maxFileErrors = 50

// fileParser collects the values and errors of a configuration file.
type fileParser struct {
	path   string
	fs     *pflag.FlagSet
	values map[string]fileValue
	errs   []string

	warnings []string
}

// sections maps the nested keys of etcd's file to flags.
var sections = map[string]map[string]string{
	"client-transport-security": {
		"cert-file": "cert-file", "key-file": "key-file", "client-cert-file": "client-cert-file", "client-key-file": "client-key-file",
		"client-cert-auth": "client-cert-auth", "trusted-ca-file": "trusted-ca-file", "auto-tls": "auto-tls",
		"allowed-hostname": "client-cert-allowed-hostname",
	},
	"peer-transport-security": {
		"cert-file": "peer-cert-file", "key-file": "peer-key-file", "client-cert-file": "peer-client-cert-file", "client-key-file": "peer-client-key-file",
		"client-cert-auth": "peer-client-cert-auth", "trusted-ca-file": "peer-trusted-ca-file", "auto-tls": "peer-auto-tls",
		"allowed-cn": "peer-cert-allowed-cn", "allowed-hostname": "peer-cert-allowed-hostname",
		"skip-client-san-verification": "peer-skip-client-san-verification",
	},
	"socket-options":   {"reuse-port": "socket-reuse-port", "reuse-address": "socket-reuse-address"},
	"discovery-config": {"token": "discovery-token", "endpoints": "discovery-endpoints"},
}

// read parses the top-level mapping.
func (f *fileParser) read(mapping *yaml.Node) {
	for i := 0; i+1 < len(mapping.Content) && len(f.errs) < maxFileErrors; i += 2 {
		key, value := mapping.Content[i], resolved(mapping.Content[i+1])
		keys, section := sections[key.Value]
		switch {
		case isNull(value) && section:
		case section && value.Kind != yaml.MappingNode:
			f.addError(key, fmt.Errorf("%s takes a mapping, such as {cert-file: server.crt}", key.Value))
		case section:
			f.readSection(key.Value, keys, value)
		default:
			f.set(key, key.Value, value)
		}
	}
}

func (f *fileParser) readSection(section string, keys map[string]string, mapping *yaml.Node) {
	var formerCA fileValue
	caFlag := keys["trusted-ca-file"]
	for i := 0; i+1 < len(mapping.Content) && len(f.errs) < maxFileErrors; i += 2 {
		key, value := mapping.Content[i], resolved(mapping.Content[i+1])
		current := strings.TrimPrefix(key.Value, "peer-")
		switch flag, known := keys[key.Value]; {
		case isNull(value) && !known:
		case key.Value == "ca-file" && caFlag != "" && value.Kind == yaml.ScalarNode:
			formerCA = fileValue{text: value.Value, path: f.path, line: key.Line}
		case !known && keys[current] == key.Value: // a mistake in etcd's former sample file, which guides still copy
			f.warnings = append(f.warnings, fmt.Sprintf("%s, line %d: %s is ignored in %s, as it is by etcd: to use it, rename it to %s", f.path, key.Line, key.Value, section, current))
		case !known:
			f.addError(key, fmt.Errorf("unknown key %q in %s: it has %s", key.Value, section, strings.Join(slices.Sorted(maps.Keys(keys)), ", ")))
		default:
			f.set(key, flag, value)
		}
	}
	if formerCA.text != "" && f.values[caFlag].text == "" { // etcd 3.3's name; ignoring it would admit everybody
		f.values[caFlag] = formerCA
	}
}

// set records the value of the flag called name. As in etcd, a key without a value leaves the flag unset.
func (f *fileParser) set(key *yaml.Node, name string, value *yaml.Node) {
	if !f.known(name) {
		f.addError(key, unknownKey(name, f.fs))
		return
	}
	flag, _ := currentFlag(name, "", f.fs)
	previous, found := f.values[flag]
	if isNull(value) {
		if !found {
			f.values[flag] = fileValue{path: f.path, line: key.Line, unset: true}
		}
		return
	}
	kind := f.fs.Lookup(flag).Value.Type()
	text, err := fileSetting(name, value, kind)
	switch n, isNumber := fileNumber(value); {
	case !isNumber:
	case kind == "duration" && n != 0:
		text, err = f.nanoseconds(key, flag, n)
	case isEtcdFlag(flag) && kind != "string" && kind != listType:
		text = strconv.FormatInt(n, 10)
	}
	_, text = currentFlag(name, text, f.fs)
	twice := found && !previous.unset
	if twice && flag == gatesFlag {
		text = previous.text + "," + text
	} else if err == nil && twice && text != previous.text { // a setup script may have run twice
		err = fmt.Errorf("%s is set twice, first in line %d", flag, previous.line)
	}
	if err != nil {
		f.addError(key, err)
		return
	}
	f.values[flag] = fileValue{text: text, path: f.path, line: key.Line}
}

// fileNumber returns the whole number that a node has without quotes. As for etcd, 1000.0 is one.
// One that may be octal is left to its flag, which warns of it.
func fileNumber(value *yaml.Node) (n int64, ok bool) {
	isNumber := value.Tag == "!!int" || value.Tag == "!!float"
	if !isNumber || doubtOfOctal(value.Value) != "" {
		return 0, false
	}
	return units.ParseInt(strings.TrimSuffix(value.Value, ".0"))
}

// nanoseconds converts a duration without a unit. In etcd's settings it is nanoseconds. In keelson's own it
// counts as that only if it cannot be a plausible number of seconds or milliseconds.
func (f *fileParser) nanoseconds(key *yaml.Node, flag string, n int64) (string, error) {
	const shortestRetention = 10 * time.Minute // as milliseconds, the same number is 19 years
	d := time.Duration(n)
	tooShort := strings.HasSuffix(flag, "-retention") && d < shortestRetention
	switch {
	case isEtcdFlag(flag) && d >= time.Millisecond:
	case isEtcdFlag(flag):
		return "", fmt.Errorf("%s: a number without a unit is nanoseconds, as in etcd: write %ds if seconds are meant", flag, n)
	case n < 0 || tooShort || d%time.Millisecond != 0:
		return "", fmt.Errorf("%s: the number has no unit: write %ds if seconds are meant, or a time such as 10m or 30d", flag, n)
	default:
		f.warnings = append(f.warnings, fmt.Sprintf("%s, line %d: %s has no unit, and counts as nanoseconds: write %s if that is meant",
			f.path, key.Line, flag, d))
	}
	return d.String(), nil
}

func (f *fileParser) known(name string) bool {
	name, _ = currentFlag(name, "", f.fs)
	return f.fs.Lookup(name) != nil && isSetting(name)
}

// isSetting reports whether a variable or the file can set a flag.
func isSetting(name string) bool {
	return !slices.Contains([]string{"config-file", "help", "version", "check-config", "print-config", "show-secrets"}, name)
}

func (f *fileParser) addError(key *yaml.Node, err error) {
	f.errs = append(f.errs, fmt.Sprintf("%s, line %d: %s", f.path, key.Line, err))
}

func resolved(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}

func isNull(n *yaml.Node) bool { return n.Kind == yaml.ScalarNode && n.Tag == "!!null" }

// explainSyntaxError returns the parser's error, or a clearer one if the cause is hard to
// see: the wrong encoding, a tab or a no-break space.
func explainSyntaxError(content []byte, err error) error {
	n := 0
	for line := range bytes.Lines(content) {
		n++
		indent := line[:len(line)-len(bytes.TrimLeft(line, " \t"))]
		switch {
		case bytes.HasPrefix(content, []byte("\xff\xfe")), bytes.HasPrefix(content, []byte("\xfe\xff")): // UTF-16
			return err
		case !utf8.Valid(line):
			return fmt.Errorf("line %d is not in UTF-8: save the file in that encoding", n)
		case bytes.ContainsRune(line, '\u00a0'):
			return fmt.Errorf("line %d has a no-break space, as text copied from a web page often does: replace it with an ordinary space", n)
		case bytes.ContainsRune(indent, '\t'):
			return fmt.Errorf("line %d begins with a tab: YAML allows only spaces there", n)
		}
	}
	return cmp.Or(findUnquoted(content, err), err)
}

// plainSetting matches a key and a value that is neither quoted nor a list or mapping.
var plainSetting = regexp.MustCompile(`(?m)^ *([\w-]+): +([^\s"'\[{#][^\r\n]*)`)

// findUnquoted returns an error for the value that causes err because YAML takes a part
// of it for syntax, as in @daily and */15 * * * *. It returns nil if there is none.
func findUnquoted(content []byte, err error) error {
	const maxSettings = 500 // more than there are
	tries := 3              // each parses the whole file
	for _, at := range plainSetting.FindAllSubmatchIndex(content, maxSettings) {
		if tries == 0 || yaml.Unmarshal(content[at[0]:at[1]], new(yaml.Node)) == nil {
			continue
		}
		tries--
		quoted := slices.Concat(content[:at[4]], []byte(`""`), content[at[5]:])
		if after := yaml.Unmarshal(quoted, new(yaml.Node)); after == nil || after.Error() != err.Error() {
			line := 1 + bytes.Count(content[:at[0]], []byte("\n"))
			return fmt.Errorf("line %d: put the value of %s in quotes: YAML takes a leading @, * or %%, and a colon before a space, for its own syntax", line, content[at[2]:at[3]])
		}
	}
	return nil
}

// fileSetting converts a value to the syntax of a flag whose pflag type is kind.
func fileSetting(name string, value *yaml.Node, kind string) (string, error) {
	switch value.Kind {
	case yaml.ScalarNode:
		return value.Value, nil
	case yaml.SequenceNode:
		if kind != listType {
			return "", fmt.Errorf("%s takes one value, not a list", name)
		}
		items := make([]string, len(value.Content))
		for i, item := range value.Content {
			if item.Kind != yaml.ScalarNode {
				return "", fmt.Errorf("%s: the items of the list must be text", name)
			}
			items[i] = item.Value
		}
		return strings.Join(items, ","), nil
	}
	return "", fmt.Errorf("%s takes a value or a list of values, not a mapping or an unexpanded {{ variable }}", name)
}

func unknownKey(name string, fs *pflag.FlagSet) error {
	if near := Nearest(name, fs); near != "" {
		return fmt.Errorf("unknown key %q; did you mean %q?", name, near)
	}
	return fmt.Errorf("unknown key %q: keys are the flags of keelson --help-all without the dashes", name)
}
