// Package config reads the server's settings. In order of precedence they come from flags,
// KEELSON_* variables, etcd's ETCD_* variables, a YAML file, a preset and the defaults. As in etcd,
// ETCD_* variables are ignored if there is a file. The file includes its generated settings; see internal/config/generated.
//
// The flags are the only list of settings. A variable is the flag's name in
// capitals with underscores and a prefix; a key of the file is the flag's
// name.
//
// # Adding a flag
//
// For a complete example, run git grep -n -i 'drain-\?timeout'.
//
//  1. Add a field to Config in pkg/embed/config.go. The zero value means the default, which
//     setDefaults fills in. If 0 must mean "off", translate it with zeroIsOff in this file.
//  2. Refuse bad values in or next to resolveLimits. The error names the flag and says what
//     to write. A warning goes into pkg/embed/judge.go.
//  3. Add a line to flags.go. If etcd has the flag, reduce its row in etcd.go to the name,
//     and update docs/flags.md.
//  4. Use the field in pkg/embed/serve.go or generation.go. Test a wrong value in this
//     package, and the flag's effect in pkg/embed.
//     TestLeftovers tries the flag with the leftovers of templates. If it names a directory for data, or if an
//     empty value is harmless, add it to localPath, or to tuning and emptyMatters.
//  5. Describe the flag on the page of its topic, and run make reference.
//
// If all nodes of a cluster should agree on the flag, add it to clusterspec.SharedSettings, or a node that joins lacks it.
//
// A driver's flag also needs a field in driver.Config, which validateData in pkg/embed/config.go fills in. Commands that
// open the data themselves build their own: git grep -n 'driver.Config{' lists them.
//
// A cluster flag goes into ClusterConfig in pkg/embed/sections.go and in internal/storage/driver, and is validated in
// internal/cluster/settings.go. Give it a row in FlagsForNodes, or a single server ignores it
// silently. Define a process-wide flag in this file and apply it in internal/cli/serve, so
// that embedding keelson never alters the host program. The flags of subcommands are under
// internal/cli.
//
// # Judging values
//
// values.go reads each kind of value, and leftovers.go finds the leftovers of templates. pkg/embed/judge.go adds the other warnings about
// settings, and gives the same list to --check-config, the log and the status.
package config

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/pflag"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/backup/protection"
	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/base/units"
	"github.com/keelson-io/keelson/internal/base/userpath"
	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/pkg/embed"
)

// ErrUsage marks an invalid configuration. The message gives the cause and the fix.
var ErrUsage = errors.New("usage")

// Usagef returns a one-line ErrUsage.
func Usagef(format string, args ...any) error {
	return usageLines([]string{fmt.Sprintf(format, args...)})
}

// usageLines returns an ErrUsage with one line per message. It escapes control characters,
// since the messages quote user input.
func usageLines(messages []string) error {
	lines := make([]string, len(messages))
	for i, message := range messages {
		var line strings.Builder
		for _, r := range message {
			if unicode.IsControl(r) {
				line.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
			} else {
				line.WriteRune(r)
			}
		}
		lines[i] = line.String()
	}
	return advice.Tag(errors.New(strings.Join(lines, "\n")), ErrUsage)
}

// Config holds all settings of the server command.
type Config struct {
	Server     embed.Config
	Log        Log
	ConfigFile string
	TimerSlack time.Duration // of the process; 0 is the default
	Unset      []string      // the flags that a command has emptied on purpose, to override the file

	preset  string
	groups  []Group
	compat  *pflag.FlagSet // see compatFlags
	gates   gatesValue
	flags   *pflag.FlagSet    // those that Read was given
	origins map[string]string // the variable or line of the file that set each flag, or left it empty

	datastoreInFile fileValue // also if a flag or a variable overrides it

	// Warnings are the non-fatal problems that Load found in the way the settings are written. Judge returns all warnings.
	Warnings []string
	// FromEtcd lists the ETCD_* variables that were used.
	FromEtcd []string
	// Idle lists the etcd settings that were given and have no effect in keelson.
	Idle []string
}

// maxTimerSlack keeps timers exact enough for heartbeats.
const maxTimerSlack = 10 * time.Millisecond

// Group is a heading of the help text and its flags.
type Group struct {
	Title string
	Flags *pflag.FlagSet
}

// New returns the defaults.
func New() *Config {
	c := &Config{Server: embed.DefaultConfig(), Log: defaultLog(), compat: compatFlags(), gates: gatesValue{}, origins: map[string]string{}}
	c.defineFlags()
	return c
}

// Groups are the flags in the order of the help text.
func (c *Config) Groups() []Group { return c.groups }

// AddFlags adds every flag to fs.
func (c *Config) AddFlags(fs *pflag.FlagSet) {
	for _, g := range c.groups {
		fs.AddFlagSet(g.Flags)
	}
	fs.AddFlagSet(c.compat)
}

// Load adds the environment and the file to the command line, which fs has parsed, and
// validates the result. An error has been through Explain.
func (c *Config) Load(fs *pflag.FlagSet, environ []string) error {
	if err := c.load(fs, environ); err != nil {
		return c.Explain(err)
	}
	return nil
}

func (c *Config) load(fs *pflag.FlagSet, environ []string) error {
	if err := c.Read(fs, environ); err != nil {
		return err
	}
	c.zeroIsOff()
	c.ignoreWaived()
	c.Server.DiscardHistory = fs.Changed("history-retention") && c.Server.HistoryRetention == 0
	// embed would use the default, although 0 suggests "at once" or "forever".
	for _, name := range []string{"continuous-backup-interval", "continuous-backup-lazy-interval", "continuous-backup-retention"} {
		if c.Server.Backup.Continuous != "" && fs.Lookup(name).Value.String() == "0s" {
			return Usagef("--%s cannot be 0: set a time, or remove the flag to use %s", name, fs.Lookup(name).DefValue)
		}
	}
	c.warnUnencrypted()
	c.warnSmallSizes(fs)
	if err := c.applyEtcd(); err != nil {
		return err
	}
	if c.TimerSlack < 0 || c.TimerSlack > maxTimerSlack {
		return Usagef("--timer-slack %v must be between 0 and %v; Linux's own is 50us", c.TimerSlack, maxTimerSlack)
	}
	if err := c.Log.validate(); err != nil {
		return err
	}
	if err := c.checkPasswordFile(); err != nil {
		return err
	}
	if err := c.Server.Validate(); err != nil {
		return Usagef("%s", advice.Detail(err, embed.ErrConfig))
	}
	return nil
}

// Read is Load without validation.
func (c *Config) Read(fs *pflag.FlagSet, environ []string) error {
	c.flags = fs
	env := readEnviron(environ, fs)
	if !fs.Changed("config-file") {
		c.ConfigFile = env.configFile()
	}
	c.ConfigFile = cmp.Or(c.ConfigFile, c.fileToRead(fs))
	if variable := env.empty["config-file"].name; c.ConfigFile == "" && (fs.Changed("config-file") || variable != "") {
		return Usagef("%s", emptyError(cmp.Or(variable, "--config-file"), "config-file"))
	}
	c.checkEnviron(fs, env)
	var err error
	if c.ConfigFile, _, err = userpath.Expand(c.ConfigFile, environ); err != nil {
		return Usagef("--config-file: %s", err)
	}
	var file map[string]fileValue
	if c.ConfigFile != "" {
		dataDir, _ := env.lookup("data-dir")
		if file, err = c.readFile(c.fileToRead(fs), fs, cmp.Or(c.Server.DataDir, dataDir.value)); err != nil {
			return err
		}
		c.datastoreInFile = file["datastore"]
	}
	if err := c.apply(fs, env, file); err != nil {
		return err
	}
	if err := c.checkLeftovers(fs, environ); err != nil {
		return err
	}
	c.findWaived(fs)
	if err := c.applyPreset(fs); err != nil {
		return err
	}
	c.share(fs, environ)
	return c.ignoreNestedWALDir()
}

// apply sets the flags that the command line has left to the environment and the file.
func (c *Config) apply(fs *pflag.FlagSet, env *environment, file map[string]fileValue) error {
	var errs []string
	fs.VisitAll(func(f *pflag.Flag) {
		if f.Changed || !isSetting(f.Name) {
			return
		}
		variable, inEnviron := env.lookup(f.Name)
		key, inFile := file[f.Name]
		switch {
		case inEnviron:
			c.origins[f.Name] = variable.name
			if err := fs.Set(f.Name, variable.value); err != nil {
				errs = append(errs, fmt.Sprintf("%s=%q: %s", variable.name, variable.value, reason(err)))
			}
		case inFile && !key.unset:
			c.origins[f.Name] = key.origin(f.Name)
			if err := fs.Set(f.Name, key.text); err != nil {
				errs = append(errs, fmt.Sprintf("%s: %q: %s", c.origins[f.Name], key.text, reason(err)))
			}
		case inFile:
			c.origins[f.Name] = key.origin(f.Name)
		case env.empty[f.Name].name != "":
			c.origins[f.Name] = env.empty[f.Name].name
		}
	})
	if len(errs) > 0 {
		return usageLines(errs)
	}
	return nil
}

// warnUnencrypted warns of a private key that the operator may expect to encrypt.
func (c *Config) warnUnencrypted() {
	if b := c.Server.Backup; b.IdentityFile != "" && b.EncryptTo == "" && b.Continuous+b.Schedule != "" {
		c.warnf("--backup-identity-file only decrypts, so new backups are NOT encrypted: set --backup-encrypt-to to its public key")
	}
}

// warnSmallSizes warns of sizes that were probably meant in MiB or GiB.
func (c *Config) warnSmallSizes(fs *pflag.FlagSet) {
	fs.VisitAll(func(f *pflag.Flag) {
		plausible := int64(1 << 20)
		if f.Name == "max-request-bytes" {
			plausible = 1 << 10
		}
		if n, err := strconv.ParseInt(f.Value.String(), 10, 64); err == nil && units.IsSize(f) && n > 0 && n < plausible {
			c.warnf("--%s is only %d bytes: if you meant more, add the unit, such as MiB or GiB", f.Name, n)
		}
	})
}

// zeroIsOff translates etcd's 0 for "off" to embed's notation, where 0 is the
// default.
func (c *Config) zeroIsOff() {
	for _, d := range []*time.Duration{&c.Server.GRPCKeepAliveInterval, &c.Server.GRPCKeepAliveTimeout, &c.Server.WarningUnaryRequestDuration} {
		*d = cmp.Or(*d, -1)
	}
	c.Server.AuthToken = cmp.Or(c.Server.AuthToken, auth.NoTokens)
}

// reason returns the problem with a value, without the flag's name that pflag puts
// before it.
func reason(err error) string {
	invalid, ok := errors.AsType[*pflag.InvalidValueError](err)
	if !ok || invalid.Unwrap() == nil {
		return err.Error()
	}
	return invalid.Unwrap().Error()
}

// FlagError turns an error from the flag parser into a helpful one. args is the command line.
func FlagError(err error, args []string, fs *pflag.FlagSet) error {
	var unknown *pflag.NotExistError
	var invalid *pflag.InvalidValueError
	var missing *pflag.ValueRequiredError
	switch {
	case errors.As(err, &unknown):
		return unknownFlags(args, fs, unknown)
	case errors.As(err, &invalid):
		return Usagef("--%s=%q: %s", invalid.GetFlag().Name, invalid.GetValue(), reason(err))
	case errors.As(err, &missing):
		return Usagef("--%s needs a value: write --%s=…", missing.GetFlag().Name, missing.GetFlag().Name)
	}
	return Usagef("%s", err)
}

// unknownFlags reports every unknown flag in args, so that all can be fixed at once.
func unknownFlags(args []string, fs *pflag.FlagSet, first *pflag.NotExistError) error {
	var lines []string
	for _, arg := range args {
		if arg == "--" {
			break
		}
		if !strings.HasPrefix(arg, "-") || arg == "-" {
			continue
		}
		name, _, _ := strings.Cut(strings.TrimLeft(arg, "-"), "=")
		if modernName, _ := currentFlag(name, "", fs); fs.Lookup(modernName) == nil && (strings.HasPrefix(arg, "--") || len(name) > 1) {
			lines = append(lines, unknownFlag(name, fs))
		}
	}
	if len(lines) == 0 {
		return Usagef("%s: %s", first, helpHint(fs))
	}
	return usageLines(lines)
}

func unknownFlag(name string, fs *pflag.FlagSet) string {
	if near := Nearest(name, fs); near != "" {
		return fmt.Sprintf("unknown flag --%s; did you mean --%s?", name, near)
	}
	return fmt.Sprintf("unknown flag --%s: %s", name, helpHint(fs))
}

// helpHint says how to list the flags of fs. Only the server has --help-all.
func helpHint(fs *pflag.FlagSet) string {
	if fs.Lookup("help-all") == nil {
		return "--help lists the flags"
	}
	return "keelson --help-all lists the flags"
}

// waivable returns the values of the settings that none turns off.
func (c *Config) waivable() map[protection.Setting]*string {
	b := &c.Server.Backup
	return map[protection.Setting]*string{
		protection.Snapshots: &b.Schedule, protection.Continuous: &b.Continuous, protection.Encryption: &b.EncryptTo,
	}
}

// findWaived notes the backup settings that the operator has given up. An empty value does not count:
// it may come from an unset variable.
func (c *Config) findWaived(fs *pflag.FlagSet) {
	values := c.waivable()
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if strings.EqualFold(*values[name], protection.None) {
			*values[name], c.Server.Waived = "", append(c.Server.Waived, string(name))
		}
	}
	for _, name := range []protection.Setting{
		protection.SnapshotRetention, protection.ContinuousRetention, protection.Restore, "history-max-bytes",
	} {
		if f := fs.Lookup(string(name)); f.Changed && f.Value.String() == f.DefValue {
			c.Server.Waived = append(c.Server.Waived, f.Name)
		}
	}
}

// ignoreWaived lets none turn a backup off although the settings that serve it remain, as the package's do.
// Commands that only read the settings still find the old backups.
func (c *Config) ignoreWaived() {
	b, waived := &c.Server.Backup, c.Server.Waived
	if slices.Contains(waived, string(protection.Snapshots)) {
		b.Dir, b.Retention = "", embed.DefaultConfig().Backup.Retention
	} else if !slices.Contains(waived, string(protection.Continuous)) {
		return
	}
	if !objstore.IsS3(b.Dir) && !objstore.IsS3(b.Continuous) && c.Server.Cluster.Witness == "" {
		b.S3Endpoint, b.S3Region, b.S3CAFile, b.S3SSE, b.S3EnvFile = "", "", "", "", ""
		b.S3PathStyle, b.S3HostStyle = false, false
	}
	if b.Schedule != "" || b.Continuous != "" {
		return
	}
	if b.RestoreIfEmpty {
		c.warnf("all backups are turned off, so --restore-if-empty has no effect: a server that loses its data starts empty")
	}
	b.RestoreIfEmpty, b.EncryptTo = false, ""
}
