package cmd

import (
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/base/units"
	"github.com/keelson-io/keelson/internal/base/userpath"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/pkg/config"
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

// allowUnits lets the flags of all commands below parent take 7d and 8GiB, as the server's do.
func allowUnits(parent *cobra.Command) {
	for _, cmd := range parent.Commands() {
		units.AllowInFlags(cmd.Flags())
		allowUnits(cmd)
	}
}
