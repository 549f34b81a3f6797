package root

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/cluster/jointoken"
)

func tokenCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "token",
		Short: "Create the secret that the nodes of a cluster share",
		Long: `Print a new random token for --token-file. Nodes with the same token trust each
other and encrypt their traffic. Anyone who has it can read and write every key.

If the output is an empty file that everyone can read, it is restricted to its owner.`,
		Example: `  # Once; then copy the file to each machine
  keelson token > token`,
		Args: cli.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if f, ok := cmd.OutOrStdout().(*os.File); ok {
				if info, err := f.Stat(); err == nil && info.Mode().IsRegular() && info.Size() == 0 && info.Mode()&0o004 != 0 {
					_ = f.Chmod(info.Mode().Perm() &^ 0o077) // not every file system has modes
				}
			}
			_, err := fmt.Fprintln(cmd.OutOrStdout(), jointoken.New())
			return err
		},
	}
}
