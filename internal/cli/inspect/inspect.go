// Package inspect implements the commands for Kubernetes objects: get, ls, log,
// diff, undelete, undo, purge, top and web. They parse flags and print; the packages in internal/kube do the work.
package inspect

import (
	"context"
	"errors"

	"github.com/spf13/cobra"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/keelson-io/keelson/internal/cli"
)

// Commands returns the commands of this package.
func Commands(environ []string) []*cobra.Command {
	return []*cobra.Command{newGet(environ), newLs(environ), newTop(environ), newLog(environ), newUndelete(environ), newUndo(environ), newPurge(environ), newDiff(environ), newWeb(environ)}
}

// retrying is cli.ReadOnly, but starts over if a compaction overtakes the read. run must print its result only after reading.
func retrying(run func(context.Context, *cobra.Command, []string) error) func(*cobra.Command, []string) error {
	return cli.ReadOnly(func(ctx context.Context, cmd *cobra.Command, args []string) (err error) {
		for range 5 {
			if err = run(ctx, cmd, args); !errors.Is(err, rpctypes.ErrCompacted) {
				break
			}
		}
		return err
	})
}
