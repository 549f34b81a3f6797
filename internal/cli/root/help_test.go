package root_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/cli/root"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// TestHelp records the help of every subcommand. docs/settings.md has the server's.
func TestHelp(t *testing.T) {
	var all strings.Builder
	var visit func(parent *cobra.Command)
	visit = func(parent *cobra.Command) {
		for _, c := range parent.Commands() {
			if !c.Hidden {
				args := append(strings.Fields(c.CommandPath())[1:], "--help")
				fmt.Fprintf(&all, "$ %s --help\n%s\n", c.CommandPath(), clitest.MustRun(t, args...))
				visit(c)
			}
		}
	}
	visit(root.New())
	testaid.Transcript(t, all.String())
}
