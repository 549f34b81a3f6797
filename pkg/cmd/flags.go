package cmd

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/units"
	"github.com/keelson-io/keelson/internal/userpath"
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

// allowUnits lets the flags of all commands below parent take 7d and 8GiB, as the server's do.
func allowUnits(parent *cobra.Command) {
	for _, cmd := range parent.Commands() {
		units.AllowInFlags(cmd.Flags())
		allowUnits(cmd)
	}
}
