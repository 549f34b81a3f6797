package cli

import (
	"io"

	"github.com/spf13/pflag"
)

// Caller is what the functions that open data need of a command.
type Caller interface {
	Flags() *pflag.FlagSet
	ErrOrStderr() io.Writer
}

// Quiet returns a Caller with these flags that discards warnings and progress.
func Quiet(flags *pflag.FlagSet) Caller { return quiet{flags} }

type quiet struct{ flags *pflag.FlagSet }

func (q quiet) Flags() *pflag.FlagSet { return q.flags }
func (quiet) ErrOrStderr() io.Writer  { return io.Discard }
