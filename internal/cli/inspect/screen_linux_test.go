package inspect_test

import (
	"io"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// onScreen returns what a command prints in a terminal of 80 columns.
func onScreen(t *testing.T, line string, environ ...string) string {
	window, tty := openTerminal(t)
	testaid.Must(t, unix.IoctlSetWinsize(int(tty.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Col: 80, Row: 24}))
	cmd := clitest.Command(t.TempDir(), strings.Fields(line)...)
	cmd.Stdout, cmd.Env = tty, slices.Concat(cmd.Env, []string{"TERM=xterm", "NO_COLOR="}, environ)
	testaid.Must(t, cmd.Start())
	testaid.Must(t, tty.Close())
	text, _ := io.ReadAll(window) // it fails when the command has exited
	_ = cmd.Wait()                // undo has no kubeconfig
	return strings.ReplaceAll(string(text), "\r", "")
}

func TestTerminal(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Object("/registry/configmaps/default/a", "v1", "ConfigMap", managed("ci", "00"), `,"data":{"k":"old"}`)
	s.Object("/registry/configmaps/default/a", "v1", "ConfigMap", managed("ci", "10"), `,"data":{"k":"\u001b[5m"}`)
	s.Object("/registry/configmaps/default/"+strings.Repeat("船", 40), "v1", "ConfigMap", managed("helm", "20"), "")
	from := " --from=" + s.Endpoint
	for _, tt := range []struct {
		line, variable string
		want           []string
	}{
		{"log --summary", "A=", []string{"OPERATION", "  helm created configmap default/" + strings.Repeat("船", 8) + "…\n", "default/a:\n            data.k old", "~\x1b"}},
		{"log --summary -o wide", "A=", []string{"OBJECT", "!OPERATION"}},
		{"log --operations -o wide", "A=", []string{strings.Repeat("船", 40), `old → \u001b[5m`}},
		{"undo --revision=2", "A=", []string{"\x1b[1;31m  delete", "\x1b[36m  revert", "\x1b[32m\"old\"\x1b[0m\n", "~\x1b[5m"}},
		{"undo --revision=2", "NO_COLOR=1", []string{"revert", "~\x1b"}},
		{"undo --revision=2", "TERM=dumb", []string{"revert", "~\x1b"}},
	} {
		if got := onScreen(t, tt.line+from, tt.variable); !testaid.Shows(t, got, tt.want...) {
			t.Errorf("%s %s: want %q in %q", tt.variable, tt.line, tt.want, got)
		}
	}
}
