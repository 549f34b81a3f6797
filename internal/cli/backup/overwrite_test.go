package backup_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/embed"
)

func TestSnapshotNeverReplacesDatabase(t *testing.T) {
	from, _ := clitest.NewData(t)
	dir, _ := clitest.NewData(t)
	for _, name := range []string{layout.Database, layout.Database + "-wal", layout.Database + "-shm", layout.Journal, layout.Database + ".lock"} {
		file := filepath.Join(dir, name)
		for _, args := range [][]string{
			{"snapshot", "save", file, "--data-dir", from},
			{"snapshot", "save", file, "--data-dir", from, "--force"},
			{"export", "--from", from, "--to", file, "--force"},
		} {
			_, stderr, code := clitest.Run(t, nil, args...)
			if code == clitest.ExitOK || testaid.Says(t, stderr, "--force") {
				t.Errorf("%v: %d, %s", args, code, stderr)
			}
		}
	}
	backup := filepath.Join(t.TempDir(), layout.Database)
	for range 2 {
		clitest.MustRun(t, "snapshot", "save", backup, "--data-dir", dir, "--force")
	}
}

func TestRestoreChecksWALDirFirst(t *testing.T) {
	dir, _ := clitest.NewData(t)
	work := t.TempDir()
	file, log, fresh := filepath.Join(work, "s.db"), filepath.Join(work, "log"), filepath.Join(work, "fresh")
	clitest.MustRun(t, "snapshot", "save", file, "--data-dir", dir)
	restore := func(more ...string) []string {
		return append([]string{"snapshot", "restore", file, "--name=a", "--initial-cluster=a=http://127.0.0.1:1", "--wal-dir", log, "--data-dir"}, more...)
	}
	clitest.MustRun(t, restore(filepath.Join(work, "other"))...)
	before, err := os.Stat(filepath.Join(dir, layout.Database))
	testaid.Must(t, err)
	for _, args := range [][]string{restore(fresh, "--dry-run"), restore(fresh), restore(dir, "--force")} {
		if _, stderr, code := clitest.Run(t, nil, args...); code != clitest.ExitFailed || !strings.Contains(stderr, "nothing was changed: --wal-dir") {
			t.Errorf("%v: %d, %s", args, code, stderr)
		}
	}
	if after, err := os.Stat(filepath.Join(dir, layout.Database)); err != nil || !os.SameFile(before, after) {
		t.Errorf("the database was replaced: %v", err)
	}
	testaid.Must(t, os.Rename(log, log+".old"))
	clitest.MustRun(t, restore(fresh)...)
	clitest.MustRun(t, restore(fresh, "--force")...) // its own log
}

// TestRestoreKeepsOwner: even if root restores, all files have the directory's owner.
func TestRestoreKeepsOwner(t *testing.T) {
	from, _ := clitest.NewData(t)
	dir, file, log := t.TempDir(), filepath.Join(t.TempDir(), "s.db"), filepath.Join(t.TempDir(), "the log")
	clitest.MustRun(t, "snapshot", "save", file, "--data-dir", from)
	uid := os.Geteuid()
	if uid == 0 {
		uid = 4321
	}
	testaid.Must(t, os.Chown(dir, uid, -1))
	for _, args := range [][]string{
		{"import", "--from", file, "--to", dir},
		{"snapshot", "restore", file, "--force", "--data-dir", dir, "--name=a", "--initial-cluster=a=http://127.0.0.1:1", "--wal-dir", log},
	} {
		clitest.MustRun(t, args...)
		clitest.BelongTo(t, uid, dir)
	}
	clitest.BelongTo(t, uid, log)
}

func TestSnapshotNeverReplacesServerFiles(t *testing.T) {
	from, _ := clitest.NewData(t)
	dir, log, file := t.TempDir(), t.TempDir(), filepath.Join(t.TempDir(), "s.db")
	clitest.MustRun(t, "snapshot", "save", file, "--data-dir", from)
	clitest.MustRun(t, "snapshot", "restore", file, "--data-dir", dir, "--name=a", "--initial-cluster=a=http://127.0.0.1:1", "--wal-dir", log)
	testaid.Must(t, os.Mkdir(filepath.Join(dir, "history"), 0o700))
	testaid.Must(t, os.WriteFile(filepath.Join(dir, "history", "segment"), nil, 0o600))
	for _, root := range []string{dir, log} {
		testaid.Must(t, filepath.Walk(root, func(path string, info os.FileInfo, err error) error {
			if err == nil && info.Mode().IsRegular() {
				refuses(t, "choose another", "snapshot", "save", path, "--data-dir", from, "--force")
				refuses(t, "", "export", "--from", from, "--to", path, "--force")
			}
			return err
		}))
	}
	clitest.MustRun(t, "snapshot", "save", filepath.Join(dir, "backup.db"), "--data-dir", from)
}

// TestLowerRevisionAdvice: --force warns if the revision goes back, and its advice prevents that.
func TestLowerRevisionAdvice(t *testing.T) {
	dir, _ := clitest.NewData(t)
	file := filepath.Join(t.TempDir(), "s.db")
	clitest.MustRun(t, "snapshot", "save", file, "--data-dir", dir)
	restore := []string{"snapshot", "restore", file, "--data-dir", dir}
	advice := func(args ...string) []string {
		_, stderr, code := clitest.Run(t, nil, args...)
		if code != clitest.ExitOK {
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
	s, file := clitest.NewStore(t), filepath.Join(t.TempDir(), "s.db")
	testaid.Must(t, clitest.ErrOf(s.RoleAdd(t.Context(), "r")))
	s.Stop()
	clitest.MustRun(t, "snapshot", "save", file, "--data-dir", s.Dir)
	clitest.MustRun(t, "snapshot", "restore", file, "--data-dir", s.Dir, "--force", "--without-auth")
	s = mustServe(t, embed.Config{DataDir: s.Dir})
	if status, err := s.AuthStatus(t.Context()); err != nil || status.AuthRevision != 2 || clitest.ErrOf(s.RoleGet(t.Context(), "r")) == nil {
		t.Errorf("got %v, %v; want auth revision 2 and no role", status, err)
	}
}

func TestSnapshotNeverBecomesMarker(t *testing.T) {
	dir, _ := clitest.NewData(t)
	for _, name := range []string{"last-backup-location", "restored-from", "import-etcd.unfinished", "raft.new", "repair.partial"} {
		_, stderr, code := clitest.Run(t, nil, "snapshot", "save", filepath.Join(dir, name), "--data-dir", dir, "--force")
		if code == clitest.ExitOK || !strings.Contains(stderr, "a server's own files") {
			t.Errorf("%s: %d, %s", name, code, stderr)
		}
	}
}

// TestTenantBackupOverServer: one tenant's backup must not replace the other tenants.
func TestTenantBackupOverServer(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	at, here := " --endpoints="+clitest.StartPair(t).Endpoint("n0"), t.TempDir()
	shop, whole := filepath.Join(here, "shop.db"), filepath.Join(here, "whole.db")
	clitest.Prints(t, clitest.ExitOK, "tenant create shop"+at)
	clitest.Prints(t, clitest.ExitOK, "tenant create blog"+at)
	clitest.Prints(t, clitest.ExitOK, "tenant backup shop "+shop+at)
	clitest.Prints(t, clitest.ExitOK, "snapshot save "+whole+at)
	force := " --force --data-dir=" + filepath.Join(here, "data")
	clitest.Prints(t, clitest.ExitOK, "snapshot restore "+shop+force)
	clitest.Prints(t, clitest.ExitOK, "snapshot restore "+shop+force)
	clitest.Prints(t, clitest.ExitOK, "snapshot restore "+whole+force)
	clitest.Prints(t, clitest.ExitFailed, "snapshot restore "+shop+force, "the backup has only the tenant shop")
	clitest.Prints(t, clitest.ExitFailed, "snapshot restore --dry-run "+shop+force, "the backup has only the tenant shop")
}
