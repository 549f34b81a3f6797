// Package inspect implements the commands that read Kubernetes objects: get, ls, log, diff, top and web.
// They parse flags and print; the packages in internal/kube do the work.
package inspect

import "github.com/spf13/cobra"

// Commands returns the commands of this package.
func Commands(environ []string) []*cobra.Command {
	return []*cobra.Command{newGet(environ), newLs(environ), newTop(environ), newLog(environ), newDiff(environ), newWeb(environ)}
}
