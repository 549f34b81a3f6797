package cmd

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/pkg/drivers/sqlite"
	"github.com/keelson-io/keelson/pkg/embed"
)

func TestSnapshotNeverReplacesDatabase(t *testing.T) {
	from, _ := newData(t)
	dir, _ := newData(t)
	for _, name := range []string{sqlite.FileName, sqlite.FileName + "-wal", sqlite.FileName + "-shm", sqlite.JournalName, sqlite.FileName + ".lock"} {
		file := filepath.Join(dir, name)
		for _, args := range [][]string{
			{"snapshot", "save", file, "--data-dir", from},
			{"snapshot", "save", file, "--data-dir", from, "--force"},
			{"export", "--from", from, "--to", file, "--force"},
		} {
			_, stderr, code := keelson(t, nil, args...)
			if code == exitOK || testaid.Says(t, stderr, "--force") {
				t.Errorf("%v: %d, %s", args, code, stderr)
			}
		}
	}
	backup := filepath.Join(t.TempDir(), sqlite.FileName)
	for range 2 {
		mustRun(t, "snapshot", "save", backup, "--data-dir", dir, "--force")
	}
}

func TestRestoreChecksWALDirFirst(t *testing.T) {
	dir, _ := newData(t)
	work := t.TempDir()
	file, log, fresh := filepath.Join(work, "s.db"), filepath.Join(work, "log"), filepath.Join(work, "fresh")
	mustRun(t, "snapshot", "save", file, "--data-dir", dir)
	restore := func(more ...string) []string {
		return append([]string{"snapshot", "restore", file, "--name=a", "--initial-cluster=a=http://127.0.0.1:1", "--wal-dir", log, "--data-dir"}, more...)
	}
	mustRun(t, restore(filepath.Join(work, "other"))...)
	before, err := os.Stat(filepath.Join(dir, sqlite.FileName))
	must(t, err)
	for _, args := range [][]string{restore(fresh, "--dry-run"), restore(fresh), restore(dir, "--force")} {
		if _, stderr, code := keelson(t, nil, args...); code != exitFailed || !strings.Contains(stderr, "nothing was changed: --wal-dir") {
			t.Errorf("%v: %d, %s", args, code, stderr)
		}
	}
	if after, err := os.Stat(filepath.Join(dir, sqlite.FileName)); err != nil || !os.SameFile(before, after) {
		t.Errorf("the database was replaced: %v", err)
	}
	must(t, os.Rename(log, log+".old"))
	mustRun(t, restore(fresh)...)
	mustRun(t, restore(fresh, "--force")...) // its own log
}

// TestRestoreKeepsOwner: even if root restores, all files have the directory's owner.
func TestRestoreKeepsOwner(t *testing.T) {
	from, _ := newData(t)
	dir, file, log := t.TempDir(), filepath.Join(t.TempDir(), "s.db"), filepath.Join(t.TempDir(), "the log")
	mustRun(t, "snapshot", "save", file, "--data-dir", from)
	uid := os.Geteuid()
	if uid == 0 {
		uid = 4321
	}
	must(t, os.Chown(dir, uid, -1))
	for _, args := range [][]string{
		{"import", "--from", file, "--to", dir},
		{"snapshot", "restore", file, "--force", "--data-dir", dir, "--name=a", "--initial-cluster=a=http://127.0.0.1:1", "--wal-dir", log},
	} {
		mustRun(t, args...)
		belongTo(t, uid, dir)
	}
	belongTo(t, uid, log)
}

func belongTo(t *testing.T, uid int, dir string) {
	t.Helper()
	must(t, filepath.Walk(dir, func(path string, info os.FileInfo, err error) error {
		if err == nil && int(info.Sys().(*syscall.Stat_t).Uid) != uid {
			t.Errorf("%s does not belong to %d", path, uid)
		}
		return err
	}))
}

func TestSnapshotNeverReplacesServerFiles(t *testing.T) {
	from, _ := newData(t)
	dir, log, file := t.TempDir(), t.TempDir(), filepath.Join(t.TempDir(), "s.db")
	mustRun(t, "snapshot", "save", file, "--data-dir", from)
	mustRun(t, "snapshot", "restore", file, "--data-dir", dir, "--name=a", "--initial-cluster=a=http://127.0.0.1:1", "--wal-dir", log)
	must(t, os.Mkdir(filepath.Join(dir, "history"), 0o700))
	must(t, os.WriteFile(filepath.Join(dir, "history", "segment"), nil, 0o600))
	for _, root := range []string{dir, log} {
		must(t, filepath.Walk(root, func(path string, info os.FileInfo, err error) error {
			if err == nil && info.Mode().IsRegular() {
				refuses(t, "choose another", "snapshot", "save", path, "--data-dir", from, "--force")
				refuses(t, "", "export", "--from", from, "--to", path, "--force")
			}
			return err
		}))
	}
	mustRun(t, "snapshot", "save", filepath.Join(dir, "backup.db"), "--data-dir", from)
}

// TestLowerRevisionAdvice: --force warns if the revision goes back, and its advice prevents that.
func TestLowerRevisionAdvice(t *testing.T) {
	dir, _ := newData(t)
	file := filepath.Join(t.TempDir(), "s.db")
	mustRun(t, "snapshot", "save", file, "--data-dir", dir)
	restore := []string{"snapshot", "restore", file, "--data-dir", dir}
	advice := func(args ...string) []string {
		_, stderr, code := keelson(t, nil, args...)
		if code != exitOK {
			t.Fatalf("%v: %s", args, stderr)
		}
		return strings.Fields(regexp.MustCompile(`--force --bump-revision=\d+ --mark-compacted`).FindString(stderr))
	}
	if got := advice(append(restore, "--force", "--bump-revision=9000000000000", "--mark-compacted")...); len(got) > 0 {
		t.Errorf("a higher revision causes the advice %q", got)
	}
	for _, args := range [][]string{{"import", "--from", file, "--to", dir}, restore} {
		flags := advice(append(args, "--force", "--dry-run")...)
		if len(flags) == 0 || len(advice(append(restore, flags...)...)) > 0 {
			t.Errorf("%v: the advice %q does not keep the revision", args, flags)
		}
	}
}

// TestResetKeepsAuthRevision: otherwise JWTs from another signer would work for the new users.
func TestResetKeepsAuthRevision(t *testing.T) {
	s, file := newKubeStore(t), filepath.Join(t.TempDir(), "s.db")
	must(t, errOf(s.RoleAdd(t.Context(), "r")))
	s.stop()
	mustRun(t, "snapshot", "save", file, "--data-dir", s.dir)
	mustRun(t, "snapshot", "restore", file, "--data-dir", s.dir, "--force", "--without-auth")
	s = mustServe(t, embed.Config{DataDir: s.dir})
	if status, err := s.AuthStatus(t.Context()); err != nil || status.AuthRevision != 2 || errOf(s.RoleGet(t.Context(), "r")) == nil {
		t.Errorf("got %v, %v; want auth revision 2 and no role", status, err)
	}
}
