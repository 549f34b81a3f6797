package config

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	"github.com/spf13/pflag"

	"github.com/keelson-io/keelson/internal/base/units"
	"github.com/keelson-io/keelson/internal/testaid"
)

// profile has the settings of a working server.
type profile map[string]string

func profiles(t *testing.T) []profile {
	key, err := age.GenerateX25519Identity()
	testaid.Must(t, err)
	single := profile{
		"data-dir": "/data", "listen-client-urls": "unix:///run/k.sock,https://0.0.0.0:2379", "history-retention": "720h",
		"cert-file": "/crt", "key-file": "/key", "trusted-ca-file": "/ca", "snapshot-schedule": "@daily", "snapshot-dir": "/backups",
		"snapshot-retention": "30d", "continuous-backup": "/log", "backup-encrypt-to": key.Recipient().String(),
		"auto-compaction-mode": "revision", "auto-compaction-retention": "1000",
	}
	node := profile{
		"data-dir": "/data", "listen-peer-urls": "https://0.0.0.0:2380", "initial-cluster": "default=https://10.0.0.1:2380",
		"initial-cluster-state": "existing", "peer-cert-file": "/crt", "peer-key-file": "/key", "peer-trusted-ca-file": "/ca",
		"wal-dir": "/wal",
	}
	discovered := profile{"discovery-srv": "example.com", "discovery-srv-name": "a", "initial-advertise-peer-urls": "http://10.0.0.1:2380"}
	instance := profile{"datastore": "postgres://keelson@127.0.0.1/keelson"}
	return []profile{node, single, discovered, instance, {"name": "a"}, {"preset": "kubernetes"}}
}

// samples has a value of each type, for the settings that no profile has.
var samples = map[string]string{
	"string": "sample", listType: "sample", "bool": "true", "duration": "720h", "mode": "0660", "ms": "1000", "metrics": "extensive",
	"gates": "PriorityRequest=true", "int": "1000", "int64": "1000", "uint": "1000", "uint32": "1000", "uint64": "1000",
}

// harmlessIfEmpty are the settings without which a server has the same data, backups and restrictions.
var harmlessIfEmpty = strings.Fields(`auto-compaction-retention auto-tls cipher-suites cors enable-pprof feature-gates
	initial-cluster-token log-format log-level log-outputs metrics peer-auto-tls peer-client-cert-auth tls-max-version wal-dir`)

type outcome struct {
	config *Config
	value  string // of the setting
	err    error
}

// source is a way to give a setting.
type source struct {
	name   string
	isFile bool
	give   func(name, text string) (args, environ []string) // neither, if it cannot give this setting
}

type loader func(*Config, *pflag.FlagSet, []string) error

// load gives one setting in this way, and the rest of a profile as flags.
func (s source) load(p profile, name, text string, load loader) (_ outcome, ok bool) {
	args, environ := s.give(name, text)
	if args == nil && environ == nil {
		return outcome{}, false
	}
	for other, value := range p {
		if other != name {
			args = append(args, "--"+other+"="+value)
		}
	}
	c, fs := New(), pflag.NewFlagSet("", pflag.ContinueOnError)
	c.AddFlags(fs)
	if err := fs.Parse(args); err != nil {
		return outcome{config: c, err: FlagError(err, args, fs)}, true
	}
	err := load(c, fs, environ)
	return outcome{c, fs.Lookup(name).Value.String(), err}, true
}

var flagSource = source{name: "a flag", give: func(name, text string) (_, _ []string) { return []string{"--" + name + "=" + text}, nil }}

// fileSource pastes the text into a file, as a template does.
func fileSource(t *testing.T) source {
	path := filepath.Join(t.TempDir(), "keelson.yaml")
	return source{"the file", true, func(name, text string) (_, _ []string) {
		testaid.Must(t, os.WriteFile(path, []byte(name+": "+text+"\n"), 0o600))
		return []string{"--config-file=" + path}, nil
	}}
}

func sources(t *testing.T) []source {
	file := fileSource(t)
	variable := source{name: "a variable", give: func(name, text string) (_, _ []string) {
		return nil, []string{envName(name) + "=" + text}
	}}
	etcdVariable := source{name: "etcd's variable", give: func(name, text string) (_, environ []string) {
		if isEtcdFlag(name) {
			environ = []string{EtcdEnvPrefix + envSuffix(name) + "=" + text}
		}
		return nil, environ
	}}
	section := source{"a section of etcd's file", true, func(name, text string) (_, _ []string) {
		for section, keys := range sections {
			for key, flag := range keys {
				if flag == name {
					return file.give(section+":\n  "+key, text)
				}
			}
		}
		return nil, nil
	}}
	return []source{flagSource, variable, etcdVariable, file, section}
}

// leftoversOf returns what a template can make of a value.
func leftoversOf(f *pflag.Flag, value string, from source) []string {
	all := []string{
		"", "null", "None", "<no value>", "${VAR}", "$VAR", "{{ var }}", `""`, `"` + value + `"`, "'" + value + "'",
		value + "\n", value + "\r", value + " ",
	}
	if strings.HasPrefix(value, "/") {
		all = append(all, value+"/${VAR}", value+"-$VAR", value+"/None")
	}
	if strings.HasSuffix(f.Name, "-dir") {
		all = append(all, "False")
	}
	if f.Name == "datastore" {
		all = append(all, "sqlite:///${VAR}", "sqlite:///data/{{ var }}")
	}
	if from.isFile {
		for _, text := range all {
			all = append(all, strconv.Quote(text))
		}
		all = append(all, "~", "[]", "{}", "|\n    "+value)
	}
	if n, err := strconv.ParseInt(value, 0, 64); err == nil {
		all = append(all, fmt.Sprint(n), fmt.Sprintf("%#x", n), fmt.Sprintf("%O", n), fmt.Sprintf("%e", float64(n)), fmt.Sprintf("%d.0", n))
	}
	if units.IsSize(f) {
		all = append(all, "1", "1000") // in GB and MB
	}
	// In etcd's file a number is nanoseconds, and for its retention it is hours.
	isEtcds := isEtcdFlag(f.Name) && from.isFile
	if d, err := units.ParseDuration(value); err == nil && !isEtcds {
		for _, unit := range []time.Duration{time.Nanosecond, time.Millisecond, time.Second} {
			all = append(all, fmt.Sprint(int64(d/unit)), fmt.Sprintf("%e", float64(d/unit)))
		}
	}
	return all
}

// intention returns a value for a setting, and a profile in which that is valid. If there is none, the setting is only
// read, which is the stricter test, because the validation refuses nothing.
func intention(f *pflag.Flag, all []profile) (string, profile, loader) {
	for _, p := range all {
		if value, ok := p[f.Name]; ok {
			return value, p, (*Config).Load
		}
	}
	value := samples[f.Value.Type()]
	if units.IsSize(f) {
		value = "500000000"
	}
	for _, p := range all {
		if got, _ := flagSource.load(p, f.Name, value, (*Config).Load); got.err == nil {
			return value, p, (*Config).Load
		}
	}
	return value, nil, (*Config).Read
}

// TestLeftovers tries every setting with every leftover of a template, from every source.
// Each must give the clean result, a warning or a refusal. Text that moves the data or its backups must be refused,
// and the warning about a lost retention must say what is kept.
func TestLeftovers(t *testing.T) {
	t.Chdir(t.TempDir())
	all := profiles(t)
	for _, g := range New().Groups() {
		g.Flags.VisitAll(func(f *pflag.Flag) {
			if isSetting(f.Name) {
				t.Run(f.Name, func(t *testing.T) { tryLeftovers(t, f, all) })
			}
		})
	}
}

func tryLeftovers(t *testing.T, f *pflag.Flag, all []profile) {
	value, p, load := intention(f, all)
	clean, _ := flagSource.load(p, f.Name, value, load)
	if clean.err != nil {
		t.Fatalf("%q is refused beside %v: %v", value, slices.Sorted(maps.Keys(p)), clean.err)
	}
	known := clean.config.Judge()
	isNew := func(warning string) bool { return !slices.Contains(known, warning) }
	for _, from := range sources(t) {
		for _, text := range leftoversOf(f, value, from) {
			got, ok := from.load(p, f.Name, text, load)
			isEmpty := got.value == "" || got.value == f.DefValue
			switch {
			case !ok, got.err != nil, got.value == clean.value:
			case isEmpty && slices.Contains(harmlessIfEmpty, f.Name):
			case !isEmpty && directories(got.config) != directories(clean.config):
				t.Errorf("%q from %s is accepted, and moves the data to %q", text, from.name, directories(got.config))
			case !slices.ContainsFunc(got.config.Judge(), isNew):
				t.Errorf("%q from %s silently gives %q instead of %q", text, from.name, got.value, clean.value)
			case strings.HasSuffix(f.Name, "-retention") && (isEmpty || isShorter(got.value, clean.value)):
				if !slices.ContainsFunc(got.config.Judge(), func(w string) bool { return isNew(w) && strings.Contains(w, " keeps ") }) {
					t.Errorf("%q from %s shortens the retention, and the warnings hide that: %q", text, from.name, got.config.Judge())
				}
			}
		}
	}
}

// directories returns those in which a server has its data and its backups.
func directories(c *Config) [4]string {
	dir, _, _ := c.Server.Data()
	return [...]string{dir, c.Server.Cluster.WALDir, c.Server.Backup.Dir, c.Server.Backup.Continuous}
}

func isShorter(retention, than string) bool {
	a, err := units.ParseDuration(retention)
	b, _ := units.ParseDuration(than)
	return err == nil && a < b
}
