package cmd

import (
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/keelson-io/keelson/pkg/drivers/postgres/pgtest"
)

// TestPasswordResetBesideRunningServer: a forgotten instance must not serve the data without a login.
func TestPasswordResetBesideRunningServer(t *testing.T) {
	t.Parallel()
	datastore := "--datastore=" + pgtest.ForTest(t).URL("postgres")
	w := newWatched(t, datastore)
	c, file := connect(t, w.endpoint), filepath.Join(w.dir, "backup.db")
	must(t, errOf(c.UserAdd(t.Context(), "root", "pw")))
	must(t, errOf(c.UserGrantRole(t.Context(), "root", "root")))
	must(t, errOf(c.AuthEnable(t.Context())))
	mustRun(t, "snapshot", "save", file, "--offline", datastore)
	reset := []string{"snapshot", "restore", file, datastore, "--force", "--without-auth"}
	if _, stderr, code := keelson(t, nil, reset...); code != exitFailed || !strings.Contains(stderr, "stop them all, and try again") {
		t.Fatalf("exit code %d: %s", code, stderr)
	}
	w.stop(syscall.SIGTERM)
	mustRun(t, reset...)
}

func TestValuesThatNameNoLocation(t *testing.T) {
	t.Parallel()
	for want, args := range map[string][]string{
		"--data-dir is empty": {"repair", "--data-dir="},
		"write ./Off":         {"--data-dir=" + t.TempDir(), "--listen-client-urls=unix://" + t.TempDir() + "/s", "--continuous-backup=Off "},
	} {
		if _, stderr, code := keelson(t, nil, args...); code != exitUsage || !strings.Contains(stderr, want) {
			t.Errorf("%q: exit code %d: %s", args, code, stderr)
		}
	}
}
