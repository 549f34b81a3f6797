package backup_test

import (
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
)

// TestPasswordResetBesideRunningServer: a forgotten instance must not serve the data without a login.
func TestPasswordResetBesideRunningServer(t *testing.T) {
	t.Parallel()
	datastore := "--datastore=" + pgtest.ForTest(t).URL("postgres")
	w := clitest.NewServer(t, datastore)
	c, file := clitest.Connect(t, w.Endpoint), filepath.Join(w.Dir, "backup.db")
	testaid.Must(t, clitest.ErrOf(c.UserAdd(t.Context(), "root", "pw")))
	testaid.Must(t, clitest.ErrOf(c.UserGrantRole(t.Context(), "root", "root")))
	testaid.Must(t, clitest.ErrOf(c.AuthEnable(t.Context())))
	clitest.MustRun(t, "snapshot", "save", file, "--offline", datastore)
	reset := []string{"snapshot", "restore", file, datastore, "--force", "--without-auth"}
	if _, stderr, code := clitest.Run(t, nil, reset...); code != clitest.ExitFailed || !strings.Contains(stderr, "stop them all, and try again") {
		t.Fatalf("exit code %d: %s", code, stderr)
	}
	w.Stop(syscall.SIGTERM)
	clitest.MustRun(t, reset...)
}

func TestValuesThatNameNoLocation(t *testing.T) {
	t.Parallel()
	for want, args := range map[string][]string{
		"--data-dir is empty": {"repair", "--data-dir="},
		"write ./Off":         {"--data-dir=" + t.TempDir(), "--listen-client-urls=unix://" + t.TempDir() + "/s", "--continuous-backup=Off "},
	} {
		if _, stderr, code := clitest.Run(t, nil, args...); code != clitest.ExitUsage || !strings.Contains(stderr, want) {
			t.Errorf("%q: exit code %d: %s", args, code, stderr)
		}
	}
}
