package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/pkg/drivers/sqlite"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// TestCopyOfKilled: the copied files of a killed server have its newest writes, which are
// in the journal only.
func TestCopyOfKilled(t *testing.T) {
	dir, to := t.TempDir(), t.TempDir()
	log, err := sqlite.Open(t.Context(), sqlite.Options{Dir: dir, Logger: testaid.NoLog()})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	for i := range int64(3) {
		b := &eventlog.Batch{ID: eventlog.NewBatchID(), Base: eventlog.Position(i), Records: []eventlog.Record{{
			Seq: i + 1, Position: eventlog.Position(i + 1), Kind: eventlog.KindPut, Revision: eventlog.Revision{Main: i + 2},
			Key: []byte("key"), Value: []byte("value"), CreateRevision: 2, Version: i + 1,
		}}}
		if i == 0 {
			err = log.Append(t.Context(), b)
		} else {
			_, err = log.Journal(t.Context(), b)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{layout.Database, layout.Database + "-wal", layout.Journal} {
		if err := snapshot.CopyFile(filepath.Join(to, name), filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	src, err := OfFile(filepath.Join(to, layout.Database)).Source(t.Context(), driver.SourceOptions{Aside: snapshot.Aside{Beside: to}, Logger: testaid.NoLog()})
	if err != nil {
		t.Fatal(err)
	}
	defer src.Close()
	if got := src.State().Revision; got != 4 {
		t.Errorf("the copy ends at revision %d, want 4", got)
	}
	if _, err := os.Stat(filepath.Join(to, layout.Journal)); err != nil {
		t.Errorf("the copy was changed: %v", err)
	}
}

// TestNodeWithoutLockFile: a node's database is not taken for a copy, which would skip its Raft log.
func TestNodeWithoutLockFile(t *testing.T) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	log, err := sqlite.Open(t.Context(), sqlite.Options{Dir: dir, Logger: testaid.NoLog()})
	if err != nil {
		t.Fatal(err)
	}
	path, members := filepath.Join(dir, layout.Database), raftlog.Members{Members: []clusterspec.Member{{ID: 1}}}
	if err := errors.Join(log.Close(), os.Remove(path+".lock"), raftlog.Begin(dir, "", 0, raftlog.Identity{Cluster: 1, Node: 1}, members)); err != nil {
		t.Fatal(err)
	}
	if got := OfFile(path); got != Place(dir) {
		t.Errorf("got %T, want the data directory", got)
	}
}
