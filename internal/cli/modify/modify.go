// Package modify implements the commands that change data: undelete, undo and purge. They parse flags, ask and print; the
// packages in internal/kube do the work. Their transcripts are in package inspect, whose commands show the results.
package modify

import (
	"context"
	"errors"
	"os"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/base/printable"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/config"
)

// Commands returns the commands of this package.
func Commands(environ []string) []*cobra.Command {
	return []*cobra.Command{newUndelete(environ), newUndo(environ), newPurge(environ)}
}

var escape = printable.Line

// canAsk reports whether somebody can see a question, and answer it.
func canAsk(cmd *cobra.Command) bool {
	in, ok := cmd.InOrStdin().(*os.File)
	return ok && cli.IsTerminal(in) && cli.IsTerminal(cmd.ErrOrStderr())
}

// ask fails unless the user agrees.
func ask(ctx context.Context, cmd *cobra.Command, question string) error {
	switch {
	case !canAsk(cmd):
		return config.Usagef("nothing was changed: without a terminal, add --yes")
	case !cli.Confirm(ctx, cmd.InOrStdin(), cmd.ErrOrStderr(), question):
		return errors.New("canceled: nothing was changed")
	}
	return nil
}
