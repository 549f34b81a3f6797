package root

import (
	"os"
	"path/filepath"

	"github.com/spf13/pflag"

	"github.com/keelson-io/keelson/internal/cli/kinemode"
	"github.com/keelson-io/keelson/internal/config"
)

// commandLine returns the arguments for the root command. Under the name kine, the program
// is the subcommand of that name, which parses its own flags.
func commandLine(args []string, fs *pflag.FlagSet) []string {
	if filepath.Base(os.Args[0]) == kinemode.Name {
		return append([]string{kinemode.Name}, args...)
	}
	return config.Args(args, fs)
}
