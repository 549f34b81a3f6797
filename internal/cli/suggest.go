package cli

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/backup/agekey"
	"github.com/keelson-io/keelson/internal/config"
)

// synonyms are words that people try for a command.
var synonyms = map[string]string{
	"backup": "snapshot save", "list": "ls", "history": "log", "ui": "web", "health": "status", "fsck": "check", "recover": "restore",
}

// NoArgs refuses arguments, and suggests what was probably meant.
func NoArgs(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	if agekey.IsPrivate(args[0]) {
		return config.Usagef("unexpected argument, which is a private key: put it in a file, and name that with --backup-identity-file")
	}
	if strings.Contains(args[0], "://") && strings.ContainsAny(args[0], "@?") { // it may have a password
		return config.Usagef("unexpected argument, which is a URL: put it after a flag, as in --datastore=URL or --from=URL")
	}
	hint := "keelson --help lists flags and commands"
	switch args[0] {
	case "serve", "server", "start", "run":
		hint = "keelson serves when it is started without a command"
	case "put", "del", "watch", "txn", "compact", "endpoint", "alarm", "lease", "defrag", "user", "role", "auth":
		hint = "use etcdctl for this"
	case "true", "false":
		hint = "switches are written with an equals sign, as in --client-cert-auth=" + args[0]
	default:
		if near := NearestCommand(cmd, args[0]); near != "" {
			hint = fmt.Sprintf("did you mean %s?", near)
		}
	}
	return config.Usagef("unexpected argument %q: %s", args[0], hint)
}

// NearestCommand returns the command below parent that word most likely stands for, or "".
func NearestCommand(parent *cobra.Command, word string) string {
	if synonym, ok := synonyms[strings.ToLower(word)]; ok && parent.HasSubCommands() && (!parent.HasParent() || strings.HasPrefix(synonym, parent.Name()+" ")) {
		return parent.Root().Name() + " " + synonym
	}
	groups := append([]*cobra.Command{parent}, parent.Commands()...)
	for distance := 0; distance <= min(2, len(word)/2); distance++ {
		for _, group := range groups {
			if group != parent && distance > 1 { // too many words are that close to some subcommand
				continue
			}
			group.SuggestionsMinimumDistance = distance
			if near := group.SuggestionsFor(word); len(near) > 0 {
				return group.CommandPath() + " " + near[0]
			}
		}
	}
	return ""
}
