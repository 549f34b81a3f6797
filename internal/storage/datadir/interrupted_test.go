package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/snapshot/datalog"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// TestRestoreEndsBeforeRaftLog: a restore that has installed the database, but not the Raft
// log, leaves a directory that no server opens. The same restore completes it.
func TestRestoreEndsBeforeRaftLog(t *testing.T) {
	t.Parallel()
	for _, replace := range []bool{false, true} {
		dir, src := t.TempDir(), keys{3, "v"}
		failing := twoNodes
		failing.WALDir = filepath.Join(t.TempDir(), "unmounted")
		if err := os.Symlink(filepath.Join(t.TempDir(), "missing"), failing.WALDir); err != nil {
			t.Fatal(err)
		}
		if err := restore(t, dir, "a", failing, src, replace); err == nil {
			t.Fatal("restored without a Raft log")
		}
		if _, err := Place(dir).Open(t.Context(), &driver.Config{}, nil); !errors.Is(err, layout.ErrRestoring) {
			t.Errorf("a start: %v", err)
		}
		if report, err := Place(dir).Check(t.Context(), func(int64, int64) {}); err != nil || report.Count() == 0 {
			t.Errorf("check: %+v, %v", report, err)
		}
		if err := restore(t, dir, "a", twoNodes, src, replace); err != nil {
			t.Fatalf("the second restore: %v", err)
		}
		if _, node, err := raftlog.Identify(dir); !node {
			t.Errorf("it is no node: %v", err)
		}

		// Without its Raft log the data is still protected, and a single server can replace it.
		if err := raftlog.Forget(dir); err != nil {
			t.Fatal(err)
		}
		if err := restore(t, dir, "", driver.ClusterConfig{}, src, false); !errors.Is(err, datalog.ErrExists) {
			t.Errorf("a restore over the data: %v", err)
		}
		if err := restore(t, dir, "", driver.ClusterConfig{}, src, true); err != nil {
			t.Fatal(err)
		}
		if _, node, err := raftlog.Identify(dir); node || err != nil {
			t.Errorf("a single server's directory: %v, %v", node, err)
		}
	}
}

// TestRestoreOverLeftovers: a restore keeps the mark of a leftover --force-new-cluster, and removes
// a rollback journal, which SQLite would play into the new database.
func TestRestoreOverLeftovers(t *testing.T) {
	dir, src := t.TempDir(), keys{3, "v"}
	used, journal := filepath.Join(dir, layout.ForceUsed), filepath.Join(dir, "keelson.db-journal")
	if err := errors.Join(restore(t, dir, "a", twoNodes, src, false), os.WriteFile(used, nil, 0o600), os.WriteFile(journal, []byte("hot"), 0o600)); err != nil {
		t.Fatal(err)
	}
	if _, err := Place(dir).Check(t.Context(), nil); err == nil || !strings.Contains(err.Error(), "unfinished transaction") {
		t.Errorf("check beside a rollback journal: %v", err)
	}
	if err := restore(t, dir, "a", twoNodes, src, true); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(used); err != nil {
		t.Error(err)
	}
	if report, err := Place(dir).Check(t.Context(), nil); err != nil || report.Count() > 0 {
		t.Errorf("check after the restore: %+v, %v", report, err)
	}
}
