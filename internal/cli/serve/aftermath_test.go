package serve_test

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// serveOnce runs a server on dir/data, waits for a line of its log, calls fn, and stops it.
func serveOnce(t *testing.T, dir, line string, fn func(c *clientv3.Client, endpoint string)) {
	t.Helper()
	endpoint := "unix://" + dir + "/k.sock"
	server := clitest.StartProcess(t, dir, nil, "--data-dir=data", "--listen-client-urls="+endpoint, "--history-retention=1h", "--bcrypt-cost=4")
	server.Says(line)
	fn(clitest.Connect(t, endpoint), endpoint)
	server.Signal(syscall.SIGTERM)
	server.Ends()
}

// TestAuthTurnedOff: commands that may turn authentication off say so, unless it stays on.
func TestAuthTurnedOff(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	data := " --data-dir=" + dir + "/data"
	serveOnce(t, dir, clitest.Ready, func(c *clientv3.Client, _ string) {
		_, err := c.UserAdd(t.Context(), "root", "secret")
		testaid.Must(t, err)
		_, err = c.UserGrantRole(t.Context(), "root", "root")
		testaid.Must(t, err)
	})
	clitest.Prints(t, clitest.ExitOK, "snapshot save "+dir+"/open.db"+data)
	serveOnce(t, dir, clitest.AuthOff, func(c *clientv3.Client, _ string) {
		_, err := c.AuthEnable(t.Context())
		testaid.Must(t, err)
	})
	backups := testaid.ShortDir(t)
	testaid.Must(t, os.Link(dir+"/open.db", backups+"/keelson-00000000000000aa-1-20260102T060000Z.db"))
	clitest.Prints(t, clitest.ExitOK, "snapshot restore --at=2026-01-03T00:00:00Z "+backups+" --data-dir="+dir+"/new", clitest.AuthOff)
	for _, step := range []struct {
		line  string
		warns bool
	}{
		{"snapshot save " + dir + "/closed.db", false},
		{"repair --bump-revision=10", false},
		{"snapshot restore --force " + dir + "/closed.db", false},
		{"snapshot restore --force " + dir + "/open.db", true},
		{"repair", false},
		{"repair --bump-revision=10", true},
	} {
		if out := clitest.Prints(t, clitest.ExitOK, step.line+data); strings.Contains(out, clitest.AuthOff) != step.warns {
			t.Errorf("keelson %s: want a warning: %t\n%s", step.line, step.warns, out)
		}
	}
}

// TestDamagedHistory: log and check name a damaged segment, and their advice works.
func TestDamagedHistory(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	data := " --data-dir=" + dir + "/data"
	serveOnce(t, dir, clitest.Ready, func(c *clientv3.Client, _ string) {
		_, err := c.Put(t.Context(), "/k", "first")
		testaid.Must(t, err)
		last, err := c.Put(t.Context(), "/k", "later")
		testaid.Must(t, err)
		_, err = c.Compact(t.Context(), last.Header.Revision, clientv3.WithCompactPhysical())
		testaid.Must(t, err)
	})
	clitest.Prints(t, clitest.ExitOK, "check"+data, "all is well")
	segments, err := filepath.Glob(dir + "/data/history/0*")
	if err != nil || len(segments) == 0 {
		t.Fatalf("the segments are %q: %v", segments, err)
	}
	segment, name := segments[0], filepath.Base(segments[0])
	testaid.Must(t, os.WriteFile(segment, []byte("overwritten"), 0o600))

	serveOnce(t, dir, clitest.Ready, func(_ *clientv3.Client, endpoint string) {
		clitest.Prints(t, clitest.ExitFailed, "log --raw /k --from="+endpoint, name+" is damaged", "run the command again")
		clitest.Prints(t, clitest.ExitOK, "log --raw /k --from="+endpoint)
	})
	clitest.Prints(t, clitest.ExitFailed, "check"+data, "history: segment "+name, "move this segment out")
	testaid.Must(t, os.Rename(segment, filepath.Join(dir, name)))
	clitest.Prints(t, clitest.ExitOK, "check"+data, "all is well")
	clitest.Prints(t, clitest.ExitOK, "get --raw /k --from="+dir+"/data", "later")
	clitest.Prints(t, clitest.ExitOK, "repair --bump-revision=10"+data, "continues with a gap")
}

// TestHistoryGap: check warns if versions are missing from the middle or the end of the history.
func TestHistoryGap(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	command := "check --data-dir=" + dir + "/data"
	serveOnce(t, dir, clitest.Ready, func(c *clientv3.Client, _ string) {
		for range 3 {
			last, err := c.Put(t.Context(), "/k", "v")
			testaid.Must(t, err)
			_, err = c.Compact(t.Context(), last.Header.Revision, clientv3.WithCompactPhysical())
			testaid.Must(t, err)
		}
	})
	clitest.Prints(t, clitest.ExitOK, command, "all is well")
	segments, err := filepath.Glob(dir + "/data/history/0*")
	if err != nil || len(segments) != 3 {
		t.Fatalf("the segments are %q: %v", segments, err)
	}
	testaid.Must(t, os.Remove(segments[1]))
	clitest.Prints(t, clitest.ExitOK, command, "the history has a gap", "revision 3 ", "see the warnings")
	testaid.Must(t, os.Remove(segments[2]))
	clitest.Prints(t, clitest.ExitOK, command, "the history has a gap", "revision 4 ", "see the warnings")
}

// TestQuotedBackupPath: the text that names a backup in a server's flags also names it as an argument.
func TestQuotedBackupPath(t *testing.T) {
	t.Parallel()
	home := t.TempDir()
	file := "~/" + filepath.Base(clitest.NewStore(t).Save(home, 1, 6))
	for _, args := range [][]string{{"snapshot", "status", file}, {"snapshot", "restore", file, "--data-dir=~/data"}} {
		if _, stderr, code := clitest.Run(t, []string{"HOME=" + home}, args...); code != clitest.ExitOK {
			t.Errorf("keelson %s: %s", args, stderr)
		}
	}
}
