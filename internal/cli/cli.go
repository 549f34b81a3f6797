// Package cli holds what keelson's subcommands share: data locations and the flags that
// give access to them, progress and warning output, and signal handling.
package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"syscall"

	"github.com/sirupsen/logrus"
	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/base/printable"
	"github.com/keelson-io/keelson/internal/base/waiting"
	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// LoggedError wraps an error that was already reported and must not be printed again.
type LoggedError struct{ Err error }

func (e *LoggedError) Error() string { return e.Err.Error() }
func (e *LoggedError) Unwrap() error { return e.Err }

// QuietLogger returns a logger for the server's packages that prints only warnings, because
// commands report their own results.
func QuietLogger(cmd Caller) *logrus.Entry {
	logger := logrus.New()
	logger.SetOutput(cmd.ErrOrStderr())
	logger.SetLevel(logrus.WarnLevel)
	logger.SetFormatter(warningFormatter{})
	return logrus.NewEntry(logger)
}

// warningFormatter formats log entries like Warnf.
type warningFormatter struct{}

// Format implements logrus.Formatter.
func (warningFormatter) Format(e *logrus.Entry) ([]byte, error) {
	text := e.Message
	for _, name := range slices.Sorted(maps.Keys(e.Data)) {
		text += fmt.Sprintf("; %s: %v", name, e.Data[name])
	}
	return fmt.Appendf(nil, warningLine, text), nil
}

// Interruptible returns a context that the first signal cancels; a second signal kills the
// process. Long waits under the context are reported on stderr. Cancelling does not wait for
// the goroutine, because signal.Stop can block.
func Interruptible(cmd *cobra.Command) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(waiting.With(cmd.Context(), waiting.NewReporter(cmd.ErrOrStderr())))
	ctx = objstore.Patient(ctx, func(message string) { Notef(cmd, "%s", message) })
	signal := HostOf(ctx).Signals()
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM)
	if !signal.Ignored(syscall.SIGHUP) { // under nohup, a closing terminal does not interrupt
		signal.Notify(signals, syscall.SIGHUP)
	}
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

// Printf prints a result on stdout.
func Printf(cmd *cobra.Command, format string, args ...any) {
	fmt.Fprintf(cmd.OutOrStdout(), format+"\n", args...)
}

// Notef prints a remark on stderr.
func Notef(cmd Caller, format string, args ...any) {
	fmt.Fprintf(cmd.ErrOrStderr(), "keelson: %s\n", printable.Lines(fmt.Sprintf(format, args...)))
}

// warningLine is the format of a command's warnings.
const warningLine = "keelson: warning: %s\n"

// Warnf prints a warning on stderr.
func Warnf(cmd Caller, format string, args ...any) {
	fmt.Fprintf(cmd.ErrOrStderr(), warningLine, printable.Lines(fmt.Sprintf(format, args...)))
}

// ErrDifferent means that a command has found and printed differences.
var ErrDifferent = errors.New("they differ")

// ErrUnchecked means that a check has found no damage, but could not judge everything.
var ErrUnchecked = errors.New("not everything was checked")

// CompareError means that a comparison could not be made. The exit code is 2, as for diff(1).
type CompareError struct{ Err error }

func (e *CompareError) Error() string { return e.Err.Error() }
func (e *CompareError) Unwrap() error { return e.Err }

// Confirm asks a question, and reports whether the answer is yes. No answer means no, and so does the end of ctx.
// A read of a terminal cannot be canceled, so it then lasts until the process exits.
func Confirm(ctx context.Context, in io.Reader, out io.Writer, question string) bool {
	fmt.Fprint(out, question, " [y/N] ")
	answer, _ := objstore.Await(ctx, func() (string, error) { return bufio.NewReader(in).ReadString('\n') })
	if ctx.Err() != nil {
		fmt.Fprintln(out)
		return false
	}
	answer = strings.ToLower(strings.TrimSpace(answer))
	return answer == "y" || answer == "yes"
}
