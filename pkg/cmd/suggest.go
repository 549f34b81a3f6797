package cmd

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/units"
	"github.com/keelson-io/keelson/internal/userpath"
	"github.com/keelson-io/keelson/pkg/config"
)

// synonyms are words that people try for a command.
var synonyms = map[string]string{
	"backup": "snapshot save", "list": "ls", "history": "log", "ui": "web", "migrate": "import", "fsck": "check", "recover": "snapshot restore",
}

// noArgs refuses arguments, and suggests what was probably meant.
func noArgs(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	hint := "keelson --help lists flags and commands"
	switch args[0] {
	case "serve", "server", "start", "run":
		hint = "keelson serves when it is started without a command"
	case "put", "del", "watch", "txn", "compact", "member", "endpoint", "alarm", "lease", "defrag", "user", "role", "auth":
		hint = "use etcdctl for this"
	case "true", "false":
		hint = "switches are written with an equals sign, as in --client-cert-auth=" + args[0]
	default:
		if near := nearestCommand(cmd, args[0]); near != "" {
			hint = fmt.Sprintf("did you mean %s?", near)
		}
	}
	return config.Usagef("unexpected argument %q: %s", args[0], hint)
}

// nearestCommand returns the command below parent that word most likely stands for, or "".
func nearestCommand(parent *cobra.Command, word string) string {
	if synonym, ok := synonyms[strings.ToLower(word)]; ok && parent.HasSubCommands() {
		return parent.Root().Name() + " " + synonym
	}
	groups := append([]*cobra.Command{parent}, parent.Commands()...)
	for distance := 0; distance <= min(2, len(word)/2); distance++ {
		for _, group := range groups {
			group.SuggestionsMinimumDistance = distance
			if near := group.SuggestionsFor(word); len(near) > 0 {
				return group.CommandPath() + " " + near[0]
			}
		}
	}
	return ""
}

// flagError explains an error of the flag parser. The flags of a misspelled command are
// unknown, so the command is named as the cause.
func flagError(cmd *cobra.Command, err error, args []string) error {
	words := strings.Fields(cmd.CommandPath())[1:]
	if rest := args[min(len(words), len(args)):]; cmd.HasSubCommands() && len(rest) > 0 && slices.Equal(args[:len(words)], words) &&
		!strings.HasPrefix(rest[0], "-") {
		return noArgs(cmd, rest)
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
		warn(cmd, "%s", warning)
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
