package cmd

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/keelson-io/keelson/pkg/drivers/sqlite"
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
			if code == exitOK || strings.Contains(stderr, "--force") {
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

// TestRestoreAsRootAdvisesChown: after the advice, if any, all files have the directory's owner.
func TestRestoreAsRootAdvisesChown(t *testing.T) {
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
		_, stderr, code := keelson(t, nil, args...)
		_, advice, advised := strings.Cut(stderr, "run: chown")
		if code != exitOK || advised != (os.Geteuid() == 0) {
			t.Fatalf("%v: %d, %s", args, code, stderr)
		}
		if advised {
			advice, _, _ = strings.Cut(advice, "\n")
			must(t, exec.CommandContext(t.Context(), "sh", "-c", "chown"+advice).Run())
		}
	}
	for _, path := range []string{filepath.Join(dir, sqlite.FileName), filepath.Join(dir, "raft"), log, filepath.Join(log, "wal")} {
		info, err := os.Stat(path)
		must(t, err)
		if got := int(info.Sys().(*syscall.Stat_t).Uid); got != uid {
			t.Errorf("%s belongs to %d, want %d", path, got, uid)
		}
	}
}
