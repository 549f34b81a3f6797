package cmd

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/waiting"
	"github.com/keelson-io/keelson/pkg/config"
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
				if near := nearestCommand(cmd, args[0]); near != "" {
					return config.Usagef("unknown command %q: did you mean %s?", args[0], near)
				}
				return config.Usagef("unknown command %q: keelson snapshot --help lists them", args[0])
			}
			return config.Usagef("name a command: keelson snapshot save, status or restore; keelson snapshot --help explains them")
		},
	}
	cmd.AddCommand(newSave(environ), newStatus(), newRestore(environ))
	return cmd
}

// oneFile checks the arguments of commands that take one file name.
func oneFile(cmd *cobra.Command, args []string) error {
	if len(args) != 1 || args[0] == "" {
		return config.Usagef("name one file: %s", cmd.UseLine())
	}
	if _, err := os.Stat(args[0]); err != nil && brokenURL.MatchString(args[0]) {
		return config.Usagef("name a file, not a URL; write ./ before a name with : and @: %s", cmd.UseLine())
	}
	return nil
}

// interruptible returns a context that ends with the first signal. A second signal ends
// the process at once. Ending the context does not wait for the goroutine that receives
// signals; signal.Stop would. Long waits in the context are reported on stderr.
func interruptible(cmd *cobra.Command) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(waiting.With(cmd.Context(), waiting.NewReporter(cmd.ErrOrStderr())))
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, interruptions()...)
	go func() {
		defer signal.Stop(signals)
		defer cancel()
		select {
		case got := <-signals:
			if got == syscall.SIGHUP { // a closing terminal sends it twice
				signal.Ignore(got)
			}
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}

// say prints a result on stdout.
func say(cmd *cobra.Command, format string, args ...any) {
	fmt.Fprintf(cmd.OutOrStdout(), format+"\n", args...)
}

// warningLine is the format of a command's warnings.
const warningLine = "keelson: warning: %s\n"

// warn prints a warning on stderr.
func warn(cmd *cobra.Command, format string, args ...any) {
	fmt.Fprintf(cmd.ErrOrStderr(), warningLine, fmt.Sprintf(format, args...))
}
