package cli

import (
	"context"
	"errors"
	"io"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/keelson-io/keelson/internal/base/printable"
)

// ReadOnly wraps a command that changes nothing, so a signal may interrupt it at any time.
func ReadOnly(run func(ctx context.Context, cmd *cobra.Command, args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		ctx, stop := Interruptible(cmd)
		defer stop()
		if out := cmd.OutOrStdout(); IsTerminal(out) {
			cmd.SetOut(&Terminal{out: out})
		}
		for _, name := range []string{"at", "to-at"} { // as from a shell variable that is not set
			if f := cmd.Flags().Lookup(name); f != nil && f.Changed && f.Value.String() == "" {
				Warnf(cmd, "--%s is ignored, since it is empty", name)
			}
		}
		if all, _ := cmd.Flags().GetBool("all-namespaces"); all && cmd.Flags().Changed("namespace") { // false without such a flag
			Warnf(cmd, "-n is ignored, since -A is set")
		}
		NoteYesterday(cmd)
		switch err := run(ctx, cmd, args); {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return errors.New("interrupted")
		default:
			return escapedError{err}
		}
	}
}

// Terminal escapes the control and direction-changing characters in everything that a command
// prints. Pipes and files get the exact bytes.
type Terminal struct {
	out     io.Writer
	partial []byte // the start of a character that the next write completes
}

func (t *Terminal) Write(p []byte) (int, error) {
	text := append(t.partial, p...)
	end := len(text)
	for i := max(0, end-utf8.UTFMax+1); i < end; i++ {
		if !utf8.FullRune(text[i:]) {
			end = i
		}
	}
	t.partial = text[end:]
	if _, err := io.WriteString(t.out, printable.Lines(string(text[:end]))); err != nil {
		return 0, err
	}
	return len(p), nil
}

// escapedError is an error whose text may contain stored text.
type escapedError struct{ error }

func (e escapedError) Error() string { return printable.Lines(e.error.Error()) }

func (e escapedError) Unwrap() error { return e.error }

// Retrying is ReadOnly, but starts over if a compaction overtakes the read. run must print its result only after reading.
func Retrying(run func(context.Context, *cobra.Command, []string) error) func(*cobra.Command, []string) error {
	return ReadOnly(func(ctx context.Context, cmd *cobra.Command, args []string) (err error) {
		for range 5 {
			if err = run(ctx, cmd, args); !errors.Is(err, rpctypes.ErrCompacted) {
				break
			}
		}
		return err
	})
}
