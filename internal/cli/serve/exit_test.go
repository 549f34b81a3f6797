package serve_test

import (
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// TestUnexpectedExitFailsTest checks the fixture. Each case runs again in a child, where it loses its server and must fail.
func TestUnexpectedExitFailsTest(t *testing.T) {
	t.Parallel()
	const inChild = "KEELSON_TEST_LOSE_THE_SERVER"
	for name, tt := range map[string]struct {
		signal syscall.Signal
		status string
		wait   func(*testing.T, *clitest.Server)
	}{
		"request": {syscall.SIGKILL, "signal: killed", func(t *testing.T, s *clitest.Server) {
			for c := clitest.Connect(t, s.Endpoint); ; {
				testaid.Must(t, clitest.ErrOf(c.Get(t.Context(), "k")))
			}
		}},
		"login": {syscall.SIGKILL, "signal: killed", func(t *testing.T, s *clitest.Server) {
			clitest.LogIn(t, s.Endpoint+".none", "root")
		}},
		"command": {syscall.SIGTERM, "exit status 0", func(t *testing.T, s *clitest.Server) {
			clitest.Settles(t, clitest.ExitOK, s.Status, "never printed")
		}},
		"subtest": {syscall.SIGQUIT, "exit status 2", func(t *testing.T, _ *clitest.Server) {
			t.Run("polls", func(t *testing.T) { testaid.Eventually(t, "never", func() bool { return false }) })
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if os.Getenv(inChild) != "" {
				s := clitest.NewServer(t)
				testaid.Must(t, s.Cmd.Process.Signal(tt.signal)) // the fixture does not see this
				tt.wait(t, s)
				return
			}
			child := exec.Command(os.Args[0], "-test.run="+t.Name(), "-test.timeout=100s") // before any wait expires
			child.Env = append(os.Environ(), inChild+"=1")
			out, err := child.CombinedOutput()
			if !testaid.Shows(t, string(out), "--- FAIL", "exited unexpectedly", tt.status, clitest.Ready, "~test timed out") {
				t.Errorf("the test ends with %v:\n%s", err, out)
			}
		})
	}
}
