// Package modify implements the commands that change data: undelete, undo and purge. They parse flags, ask and print; the
// packages in internal/kube do the work. Their transcripts are in package inspect, whose commands show the results.
package modify

import (
	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/pkg/printable"
)

// Commands returns the commands of this package.
func Commands(environ []string) []*cobra.Command {
	return []*cobra.Command{newUndelete(environ), newUndo(environ), newPurge(environ)}
}

var escape = printable.Line
