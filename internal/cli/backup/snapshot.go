package backup

import (
	"os"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/base/userpath"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/config"
)

// newSnapshot returns the command for files in etcd's format.
func newSnapshot(environ []string) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "snapshot",
		Short:   "Save, inspect and restore snapshots in etcd's file format",
		Long:    snapshotHelp,
		Example: snapshotExamples,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				if near := cli.NearestCommand(cmd, args[0]); near != "" {
					return config.Usagef("unknown command %q: did you mean %s?", args[0], near)
				}
				return config.Usagef("unknown command %q: keelson snapshot --help lists them", args[0])
			}
			return config.Usagef("name a command: keelson snapshot save, list, status, restore or retire; keelson snapshot --help explains them")
		},
	}
	cmd.AddCommand(newSave(environ), newList(environ), newStatus(environ), newRestore(environ), newRetire(environ))
	return cmd
}

// oneFile checks the arguments of commands that take one file name.
func oneFile(cmd *cobra.Command, args []string) error {
	if len(args) != 1 || args[0] == "" {
		return config.Usagef("name one file: %s", cmd.UseLine())
	}
	if _, err := os.Stat(args[0]); err != nil && cli.BrokenURL.MatchString(args[0]) {
		return config.Usagef("name a file, not a URL; write ./ before a name with : and @: %s", cmd.UseLine())
	}
	return nil
}

// optionalFile is oneFile and expandFile for an argument that may be left out.
func optionalFile(environ []string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 {
			return nil
		}
		return cobra.MatchAll(oneFile, expandFile(environ))(cmd, args)
	}
}

// expandFile returns a PreRunE that expands ~ and $NAME in the file argument, as in the flags that name a backup.
func expandFile(environ []string) func(*cobra.Command, []string) error {
	return func(_ *cobra.Command, args []string) (err error) {
		if args[0], _, err = userpath.Expand(args[0], environ); err != nil { // a warning only says that the name is unchanged
			return config.Usagef("%s", err)
		}
		return nil
	}
}
