package config

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/keelson-io/keelson/internal/backup/protection"
	"github.com/keelson-io/keelson/internal/base/userpath"
	"github.com/keelson-io/keelson/pkg/embed"
)

// This file finds what a template leaves in a setting when a variable is missing. Numbers, durations and
// switches refuse such text when they are parsed, but a name or a path would take it. So it is refused here, and so is
// an empty value, unless the setting only tunes the server.

// leftovers recognizes that text. A message names the kind and never the value, which may be a secret.
var leftovers = []struct {
	pattern *regexp.Regexp
	what    string
}{
	{regexp.MustCompile(`(^|[-_/,=@])None($|[-_/,?:&])`), "None, which Python and Ansible print for a missing value"},
	{regexp.MustCompile(`<no value>|<nil>|%!\w\(`), "the text that Go and Helm print for a missing value"},
	{
		regexp.MustCompile(`(^|[/,=])(null|Null|NULL|nil|undefined|\[\]|\{\})($|[/,?&])|__omit_place_holder__`),
		"a word such as null, which stands for a missing value",
	},
	{regexp.MustCompile(`\{\{.*\}\}|\{%.*%\}|\$\{\w.*\}|\$\(\w+\)|(^|[/,=@])\$[A-Z_][A-Z0-9_]+\b`), unexpanded},
	{regexp.MustCompile(`(?s)(^|,)(".*"|'.*')($|,)|^\[u?['"]`), "quotes that have become part of the value"},
	{regexp.MustCompile(`^(?i:s3)://.*([${}]|<.*>)`), unexpanded},
	{regexp.MustCompile(`^(?i:s3)://.*//`), "an empty part between two slashes"},
}

const unexpanded = "a variable that was not expanded"

var isSwitch = regexp.MustCompile(`^(?i:true|false)$`)

// tuning lists the settings with text that select no data, backup, address or CA. A mistake in one only gets a warning.
var tuning = strings.Fields(`auth-token auto-compaction-mode auto-compaction-retention cipher-suites client-cert-allowed-hostname
	client-crl-file cors disable-actions distributed-tracing-instance-id distributed-tracing-service-name heartbeat-url host-whitelist
	initial-cluster-token log-format log-level log-outputs peer-cert-allowed-cn peer-cert-allowed-hostname peer-crl-file restore-origin
	snapshot-retention snapshot-s3-region snapshot-s3-sse tls-max-version tls-min-version unix-socket-group unix-socket-user`)

// selects reports whether a setting selects data, a backup, an address or a CA. A new setting does, until it is in tuning.
func selects(f *pflag.Flag) bool { return isText(f) && !slices.Contains(tuning, f.Name) }

func isText(f *pflag.Flag) bool { return f.Value.Type() == "string" || f.Value.Type() == listType }

// emptyMatters lists the settings that installers and etcd's sample file leave empty. An empty one matters only if one of
// the listed settings has a value. Any other empty setting always matters.
var emptyMatters = map[string][]string{
	"trusted-ca-file":              {"cert-file", "auto-tls"},
	"client-cert-auth":             {"trusted-ca-file"},
	"client-cert-allowed-hostname": {"trusted-ca-file"},
	"client-crl-file":              {"trusted-ca-file"},
	"peer-trusted-ca-file":         {"peer-cert-file", "peer-auto-tls"},
	"peer-cert-allowed-cn":         {"peer-trusted-ca-file"},
	"peer-cert-allowed-hostname":   {"peer-trusted-ca-file"},
	"peer-crl-file":                {"peer-trusted-ca-file"},
	"initial-cluster":              {"listen-peer-urls", "initial-advertise-peer-urls"},
	"discovery-srv":                {"listen-peer-urls", "initial-advertise-peer-urls"},
	"initial-cluster-state":        {"initial-cluster", "discovery-srv"},
	"discovery-srv-name":           {"discovery-srv"},
	"auto-compaction-mode":         {"auto-compaction-retention"},
	"backup-encrypt-to":            {"continuous-backup", "snapshot-schedule"},

	"cert-file": nil, "key-file": nil, "auto-tls": nil, "cipher-suites": nil, "tls-max-version": nil, "cors": nil,
	"peer-cert-file": nil, "peer-key-file": nil, "peer-auto-tls": nil, "peer-client-cert-auth": nil,
	"initial-cluster-token": nil, walDirFlag: nil, gatesFlag: nil, "auto-compaction-retention": nil,
	"log-level": nil, "log-format": nil, "log-outputs": nil, "metrics": nil, "enable-pprof": nil,
}

// emptyEffects says what follows from the defaults that can do the most harm.
var emptyEffects = map[string]string{
	"datastore":            "keelson uses SQLite in the data directory",
	"data-dir":             "the data directory is in the working directory",
	"backup-encrypt-to":    "backups are NOT encrypted",
	"trusted-ca-file":      "clients need NO certificate",
	"peer-trusted-ca-file": "ANYONE can act as a node",

	"snapshot-retention":          "the default applies, which keeps only the last 7 snapshots",
	"continuous-backup-retention": "the default applies, which keeps only the last 7 days",
	"history-retention":           "the default applies, which keeps NO history, or only 24h with --preset",
}

// CheckSelection refuses a value that selects data, an address or a CA, if a template has not filled it in.
// label is the flag or variable that has set the flag called name.
func CheckSelection(label, name, text string) error {
	if strings.TrimSpace(text) == "" {
		return Usagef("%s", emptyError(label, name))
	}
	if what := leftoverIn(text); what != "" && !hasFiles(strings.TrimPrefix(text, "sqlite://")) {
		return Usagef("%s", leftoverError(label, what))
	}
	return nil
}

func emptyError(label, name string) error {
	if effect := emptyEffects[name]; effect != "" {
		return fmt.Errorf("%s is empty: give it a value. If you remove it, %s", label, effect)
	}
	return fmt.Errorf("%s is empty: give it a value, or remove it", label)
}

func leftoverError(label, what string) error { return fmt.Errorf("%s has %s: correct it", label, what) }

// checkLeftovers tidies the text of each setting, and refuses or warns of what remains of a template.
func (c *Config) checkLeftovers(fs *pflag.FlagSet, environ []string) (err error) {
	fs.VisitAll(func(f *pflag.Flag) {
		if f.Changed && isText(f) {
			err = errors.Join(err, c.checkText(f, environ))
		}
	})
	fs.VisitAll(func(f *pflag.Flag) {
		if number, ok := f.Value.(*numberValue); ok && number.doubt != "" {
			c.warnf("%s %s", c.label(f.Name), number.doubt)
		}
		switch {
		case !c.isEmpty(f) || !c.isOwn(f) || !mattersIfEmpty(f.Name, fs):
		case selects(f):
			err = errors.Join(err, emptyError(c.label(f.Name), f.Name))
		default:
			effect := cmp.Or(emptyEffects[f.Name], "its default applies")
			c.warnf("%s is empty, so %s: give it a value, or remove it", c.label(f.Name), effect)
		}
	})
	if err != nil {
		return usageLines(strings.Split(err.Error(), "\n"))
	}
	return nil
}

// isOwn reports whether f is a setting that has an effect.
func (c *Config) isOwn(f *pflag.Flag) bool {
	return isSetting(f.Name) && c.compat.Lookup(f.Name) == nil
}

// isEmpty reports whether a setting was given, but without a value.
func (c *Config) isEmpty(f *pflag.Flag) bool {
	if f.Changed {
		return strings.Trim(f.Value.String(), ",") == "" && !slices.Contains(c.Unset, f.Name)
	}
	return c.origins[f.Name] != ""
}

func mattersIfEmpty(name string, fs *pflag.FlagSet) bool {
	hasValue := func(name string) bool {
		f := fs.Lookup(name)
		return f.Changed && f.Value.String() != "" && f.Value.String() != "false"
	}
	if name == "name" { // the default data directory is named after it
		return !hasValue("data-dir")
	}
	waysToPeers := []string{"initial-cluster", "discovery-srv", "join"}
	if slices.Contains(waysToPeers, name) && slices.ContainsFunc(waysToPeers, hasValue) {
		return false
	}
	others, listed := emptyMatters[name]
	return !listed || slices.ContainsFunc(others, hasValue)
}

// checkText removes the spaces and line ends around a value, expands its paths, and judges the result.
func (c *Config) checkText(f *pflag.Flag, environ []string) error {
	text := f.Value.String()
	trimmed := strings.TrimSpace(text)
	if f.Name == "heartbeat-url" { // as its reader does
		trimmed = strings.Trim(trimmed, `'"`)
	}
	if trimmed != text && c.isInUse(f.Name, text) {
		c.warnf("%s has a space or a line end, and so has the directory that exists: stop keelson, and correct both", c.label(f.Name))
	} else if trimmed != text {
		if err := f.Value.Set(""); err != nil { // Set may append
			return err
		}
		if err := f.Value.Set(trimmed); err != nil {
			return err
		}
	}
	warnings, err := userpath.ExpandFlag(f, environ)
	c.Warnings = append(c.Warnings, warnings...)
	if err != nil || !c.isOwn(f) {
		return err
	}
	text = f.Value.String()
	what := leftoverIn(text)
	isExplained := len(warnings) > 0
	if isExplained {
		what = unexpanded
	} else if isSwitch.MatchString(text) && (f.Name == "data-dir" || f.Name == walDirFlag) { // the backups check their own
		what = "true or false in place of a directory"
	}
	switch {
	case what == "":
	case strings.EqualFold(text, protection.None) && c.waivable()[protection.Setting(f.Name)] != nil:
		return fmt.Errorf("%s has %s: correct it, or write none in lower case to turn it off", c.label(f.Name), what)
	case selects(f) && !c.isInUse(f.Name, text):
		return leftoverError(c.label(f.Name), what)
	case !isExplained:
		c.warnf("%s has %s, and is used as it is written: correct it, or remove it", c.label(f.Name), what)
	}
	return nil
}

// leftoverIn returns the kind of leftover in a value, or "".
func leftoverIn(text string) string {
	text = MaskPasswords(strings.ReplaceAll(text, os.DevNull, "")) // a password may contain anything
	for _, leftover := range leftovers {
		if leftover.pattern.MatchString(text) {
			return leftover.what
		}
	}
	return ""
}

// localPath returns the directory that a setting names on this machine.
func (c *Config) localPath(name, text string) (path string, ok bool) {
	switch name {
	case "name":
		return text + ".keelson", c.Server.DataDir == "" && cmp.Or(c.Server.Datastore, embed.DefaultDatastore) == embed.DefaultDatastore
	case "datastore":
		return strings.CutPrefix(text, "sqlite://")
	case "data-dir", walDirFlag, "snapshot-dir", "continuous-backup":
		return text, !strings.HasPrefix(text, "s3://")
	}
	return "", false
}

// isInUse reports whether a server may have its data in a directory that is named as the value is written.
func (c *Config) isInUse(name, text string) bool {
	path, ok := c.localPath(name, text)
	return ok && hasFiles(path)
}

// hasFiles reports whether path exists, and is not an empty directory, which the same template may have made.
func hasFiles(path string) bool {
	_, missing := os.Lstat(path)
	entries, err := os.ReadDir(path)
	return missing == nil && (err != nil || len(entries) > 0)
}
