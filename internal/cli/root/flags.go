package root

import (
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/base/units"
	"github.com/keelson-io/keelson/internal/base/userpath"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/config"
)

// flagError explains an error of the flag parser. The flags of a misspelled command are
// unknown, so the command is named as the cause.
func flagError(cmd *cobra.Command, err error, args []string) error {
	words := strings.Fields(cmd.CommandPath())[1:]
	if rest := args[min(len(words), len(args)):]; cmd.HasSubCommands() && len(rest) > 0 && slices.Equal(args[:len(words)], words) &&
		!strings.HasPrefix(rest[0], "-") {
		return cli.NoArgs(cmd, rest)
	}
	return config.FlagError(err, args, cmd.Flags())
}

// expandPaths expands ~ and $NAME in the flags of a command, as config.Read does for a
// server, so that both find the same directory.
func expandPaths(cmd *cobra.Command, environ []string) error {
	if !cmd.HasParent() {
		return nil
	}
	warnings, err := userpath.ExpandFlags(cmd.Flags(), environ)
	if err != nil {
		return config.Usagef("%s", err)
	}
	for _, warning := range warnings {
		cli.Warnf(cmd, "%s", warning)
	}
	return nil
}

// refuseDryRunVariable stops a command that would change data although KEELSON_DRY_RUN is set.
// Obeying a forgotten variable would be as bad: a restore would succeed and do nothing.
func refuseDryRunVariable(cmd *cobra.Command, environ []string) error {
	const name = config.EnvPrefix + "DRY_RUN"
	set := slices.ContainsFunc(environ, func(pair string) bool {
		value, ok := strings.CutPrefix(pair, name+"=")
		on, err := strconv.ParseBool(value)
		return ok && value != "" && (on || err != nil)
	})
	switch flag := cmd.Flags().Lookup("dry-run"); {
	case !set, !cmd.HasParent():
	case flag == nil:
		cli.Warnf(cmd, "%s is ignored: this command has no dry run", name)
	case !flag.Changed:
		return config.Usagef("%s is not supported: use --dry-run, or unset the variable", name)
	}
	return nil
}

// addHabits gives all commands below parent what they have in common.
func addHabits(parent *cobra.Command) {
	for _, cmd := range parent.Commands() {
		f := cmd.Flags()
		units.AllowInFlags(f) // 7d and 8GiB, as in the server's flags
		if f.Lookup("yes") == nil && !cmd.DisableFlagParsing {
			f.BoolP("yes", "y", false, "has no effect, because this command never asks")
			f.Lookup("yes").Hidden = true
		}
		for _, name := range []string{"at", "to-at", "since", "until"} {
			cli.Offer(cmd, name, "10m", "1h", "now", "today", "yesterday")
		}
		cli.Offer(cmd, "by", "helm", "kubectl", "unknown")
		addHabits(cmd)
	}
}

// serverChoices are the values that a shell offers for the server's flags.
var serverChoices = map[string][]string{
	"preset":                {"kubernetes"},
	"log-level":             {"debug", "info", "warn", "error"},
	"log-format":            {"json", "console", "auto"},
	"metrics":               {"basic", "extensive"},
	"initial-cluster-state": {"new", "existing"},
	"auto-compaction-mode":  {"periodic", "revision"},
	"tls-min-version":       {"TLS1.2", "TLS1.3"},
	"tls-max-version":       {"TLS1.2", "TLS1.3"},
}
