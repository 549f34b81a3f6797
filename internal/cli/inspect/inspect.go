// Package inspect implements the read-only commands for Kubernetes objects: get, ls, log,
// diff, undelete, top and web. They parse flags and print; the packages in internal/kube do the work.
package inspect

import "github.com/spf13/cobra"

// Commands returns the commands of this package.
func Commands(environ []string) []*cobra.Command {
	return []*cobra.Command{newGet(environ), newLs(environ), newTop(environ), newLog(environ), newUndelete(environ), newDiff(environ), newWeb(environ)}
}
