// Package backup implements the commands that back up or recover data: restore, reset, snapshot, check and repair.
package backup

import "github.com/spf13/cobra"

// Commands returns the commands of this package.
func Commands(environ []string) []*cobra.Command {
	return []*cobra.Command{newRecovery(environ), newReset(environ), newSnapshot(environ), newCheck(environ), newRepair(environ)}
}
