package cmd

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const authOff = "authentication is off"

// serveOnce runs a server on dir/data, waits for a line of its log, calls fn, and stops it.
func serveOnce(t *testing.T, dir, line string, fn func(c *clientv3.Client, endpoint string)) {
	t.Helper()
	endpoint := "unix://" + dir + "/k.sock"
	server := startProcess(t, dir, nil, "--data-dir=data", "--listen-client-urls="+endpoint, "--history-retention=1h", "--bcrypt-cost=4")
	server.says(line)
	fn(connect(t, endpoint), endpoint)
	server.signal(syscall.SIGTERM)
	server.ends()
}

// TestAuthTurnedOff: commands that may turn authentication off say so, unless it stays on.
func TestAuthTurnedOff(t *testing.T) {
	t.Parallel()
	dir := shortDir(t)
	data := " --data-dir=" + dir + "/data"
	serveOnce(t, dir, ready, func(c *clientv3.Client, _ string) {
		_, err := c.UserAdd(t.Context(), "root", "secret")
		must(t, err)
		_, err = c.UserGrantRole(t.Context(), "root", "root")
		must(t, err)
	})
	prints(t, exitOK, "snapshot save "+dir+"/open.db"+data)
	serveOnce(t, dir, authOff, func(c *clientv3.Client, _ string) {
		_, err := c.AuthEnable(t.Context())
		must(t, err)
	})
	backups := shortDir(t)
	must(t, os.Link(dir+"/open.db", backups+"/keelson-00000000000000aa-1-20260102T060000Z.db"))
	prints(t, exitOK, "snapshot restore --at=2026-01-03T00:00:00Z "+backups+" --data-dir="+dir+"/new", authOff)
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
		if out := prints(t, exitOK, step.line+data); strings.Contains(out, authOff) != step.warns {
			t.Errorf("keelson %s: want a warning: %t\n%s", step.line, step.warns, out)
		}
	}
}

// TestDamagedHistory: log and check name a damaged segment, and their advice works.
func TestDamagedHistory(t *testing.T) {
	t.Parallel()
	dir := shortDir(t)
	data := " --data-dir=" + dir + "/data"
	serveOnce(t, dir, ready, func(c *clientv3.Client, _ string) {
		_, err := c.Put(t.Context(), "/k", "first")
		must(t, err)
		last, err := c.Put(t.Context(), "/k", "later")
		must(t, err)
		_, err = c.Compact(t.Context(), last.Header.Revision, clientv3.WithCompactPhysical())
		must(t, err)
	})
	prints(t, exitOK, "check"+data, "all is well")
	segments, err := filepath.Glob(dir + "/data/history/0*")
	if err != nil || len(segments) == 0 {
		t.Fatalf("the segments are %q: %v", segments, err)
	}
	segment, name := segments[0], filepath.Base(segments[0])
	must(t, os.WriteFile(segment, []byte("overwritten"), 0o600))

	serveOnce(t, dir, ready, func(_ *clientv3.Client, endpoint string) {
		prints(t, exitFailed, "log --raw /k --from="+endpoint, name+" is damaged", "run the command again")
		prints(t, exitOK, "log --raw /k --from="+endpoint)
	})
	prints(t, exitFailed, "check"+data, "history: segment "+name, "move this segment out")
	must(t, os.Rename(segment, filepath.Join(dir, name)))
	prints(t, exitOK, "check"+data, "all is well")
	prints(t, exitOK, "get --raw /k --from="+dir+"/data", "later")
	prints(t, exitOK, "repair --bump-revision=10"+data, "restarts at the new revision")
}

// TestHistoryGap: check warns if versions are missing from the middle or the end of the history.
func TestHistoryGap(t *testing.T) {
	t.Parallel()
	dir := shortDir(t)
	command := "check --data-dir=" + dir + "/data"
	serveOnce(t, dir, ready, func(c *clientv3.Client, _ string) {
		for range 3 {
			last, err := c.Put(t.Context(), "/k", "v")
			must(t, err)
			_, err = c.Compact(t.Context(), last.Header.Revision, clientv3.WithCompactPhysical())
			must(t, err)
		}
	})
	prints(t, exitOK, command, "all is well")
	segments, err := filepath.Glob(dir + "/data/history/0*")
	if err != nil || len(segments) != 3 {
		t.Fatalf("the segments are %q: %v", segments, err)
	}
	must(t, os.Remove(segments[1]))
	prints(t, exitOK, command, "the history has a gap", "revision 3 ", "see the warnings")
	must(t, os.Remove(segments[2]))
	prints(t, exitOK, command, "the history has a gap", "revision 4 ", "see the warnings")
}

// TestQuotedBackupPath: the text that names a backup in a server's flags also names it as an argument.
func TestQuotedBackupPath(t *testing.T) {
	t.Parallel()
	home := t.TempDir()
	file := "~/" + filepath.Base(newKubeStore(t).save(home, 1, 6))
	for _, args := range [][]string{{"snapshot", "status", file}, {"snapshot", "restore", file, "--data-dir=~/data"}} {
		if _, stderr, code := keelson(t, []string{"HOME=" + home}, args...); code != exitOK {
			t.Errorf("keelson %s: %s", args, stderr)
		}
	}
}
