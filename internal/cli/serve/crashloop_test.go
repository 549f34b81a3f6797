package serve_test

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// crash kills the server, and starts it again.
func crash(t *testing.T, s *clitest.Server, times int, args ...string) {
	t.Helper()
	for range times {
		s.Stop(syscall.SIGKILL)
		s.Restart(t, args...)
	}
}

func TestCrashLoopIsProblem(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	for _, datastore := range []string{"sqlite", "memory"} { // the second has no data directory
		t.Run(datastore, func(t *testing.T) {
			flag := "--datastore=" + datastore
			s := clitest.NewServer(t, flag)
			crash(t, s, 2, flag)
			clitest.Settles(t, clitest.ExitOK, s.Status+" -o=json", "~crash")
			crash(t, s, 1, flag)
			out := clitest.Settles(t, clitest.ExitFailed, s.Status+" -o=json", `"crash-loop"`)
			if testaid.Says(t, out, "journalctl") {
				t.Errorf("this server is no service:\n%s", out)
			}
			s.Restart(t, flag)
			clitest.Settles(t, clitest.ExitOK, s.Status+" -o=json", "~crash")
			s.Stop(syscall.SIGTERM)
		})
	}
}

func TestCrashLoopOfAnotherNode(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	pair := clitest.StartPair(t)
	for range 3 {
		pair.Kill("n1")
		pair.Start("n1").Says(clitest.Ready)
	}
	clitest.Settles(t, clitest.ExitFailed, "status -o=json --endpoints="+pair.Endpoint("n0"), `"code": "crash-loop", "node": "n1"`)
}

func TestCrashLoopOfAnotherInstance(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	database := "--datastore=" + pgtest.ForTest(t).URL("postgres")
	sound, looping := clitest.NewServer(t, database, "--name=sound"), clitest.NewServer(t, database, "--name=looping")
	crash(t, looping, 3, database, "--name=looping")
	clitest.Settles(t, clitest.ExitFailed, sound.Status+" -o=json", `"code": "crash-loop", "node": "looping@`)
	looping.Stop(syscall.SIGTERM)
}

func TestRestoreEndsCrashLoop(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	s := clitest.NewServer(t)
	snapshot := filepath.Join(s.Dir, "snapshot.db")
	clitest.MustRun(t, "snapshot", "save", snapshot, "--endpoints="+s.Endpoint)
	crash(t, s, 2)
	s.Stop(syscall.SIGKILL)
	clitest.MustRun(t, "snapshot", "restore", snapshot, "--force", "--data-dir="+filepath.Join(s.Dir, "data"))
	s.Restart(t)
	if stdout, _, _ := clitest.Run(t, nil, strings.Fields(s.Status+" --timeout=1m -o=json")...); !testaid.Shows(t, stdout, `"serving"`, "~crash") {
		t.Errorf("the status after a restore is:\n%s", stdout)
	}
}

// TestFailureIsToldToSystemd also checks that the next run can name the failure.
func TestFailureIsToldToSystemd(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	s := clitest.NewServer(t)
	crash(t, s, 1)
	s.Stop(syscall.SIGKILL)
	told := listenAsSystemd(t, s.Dir+"/notify")
	p := clitest.StartProcess(t, s.Dir, []string{"NOTIFY_SOCKET=" + s.Dir + "/notify"}, "--data-dir=data", "--listen-client-urls="+s.Endpoint)
	p.Says(clitest.Ready)
	p.ExpectExit()
	database := filepath.Join(s.Dir, "data", "keelson.db")
	testaid.Must(t, os.Rename(database, database+".away"))
	for !strings.HasPrefix(told(), "STATUS=failed: ") { // told fails the test if nothing more comes
	}
	p.Ends()
	testaid.Must(t, os.Rename(database+".away", database))
	s.Restart(t)
	clitest.Settles(t, clitest.ExitFailed, s.Status+" -o=json", `"crash-loop"`, `"failure":`)
}
