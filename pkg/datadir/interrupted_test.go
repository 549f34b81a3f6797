package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/keelson-io/keelson/internal/nodefile"
	"github.com/keelson-io/keelson/pkg/datastore"
	"github.com/keelson-io/keelson/pkg/raftlog"
	"github.com/keelson-io/keelson/pkg/snapshot/datalog"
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
		if _, err := Place(dir).Open(t.Context(), &datastore.Config{}, nil); !errors.Is(err, nodefile.ErrRestoring) {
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
		if err := restore(t, dir, "", datastore.ClusterConfig{}, src, false); !errors.Is(err, datalog.ErrExists) {
			t.Errorf("a restore over the data: %v", err)
		}
		if err := restore(t, dir, "", datastore.ClusterConfig{}, src, true); err != nil {
			t.Fatal(err)
		}
		if _, node, err := raftlog.Identify(dir); node || err != nil {
			t.Errorf("a single server's directory: %v, %v", node, err)
		}
	}
}
