package raftlog_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// A node refuses another store's database at the same position, and starts with its own again.
func TestDatabaseOfAnotherStore(t *testing.T) {
	t.Parallel()
	own, other := oneNode(t.TempDir(), ""), oneNode(t.TempDir(), "")
	head := appendOne(t, own, eventlog.Head{})
	appendOne(t, other, eventlog.Head{})
	path := filepath.Join(own.Dir, layout.Database)
	must(t, os.Rename(path, path+".own"), os.Rename(filepath.Join(other.Dir, layout.Database), path))

	n, err := raftlog.Open(t.Context(), own)
	if err == nil {
		must(t, n.Close())
	}
	if !errors.Is(err, eventlog.ErrCorrupt) || !strings.Contains(err.Error(), "different writes") {
		t.Fatalf("Open: %v, want a refusal of the database", err)
	}
	must(t, os.Rename(path+".own", path))
	appendOne(t, own, head)
}

func TestWALRemovedWhileRunning(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	opt := oneNode(t.TempDir(), t.TempDir())
	n, err := raftlog.Open(t.Context(), opt)
	must(t, err)
	defer n.Close()
	_, err = n.Load(t.Context(), func(*eventlog.Record) error { return nil })
	must(t, err)
	leaderOf(t, n)
	appendTo(t, n, eventlog.Head{}, "key")

	must(t, os.Rename(filepath.Join(opt.WALDir, "wal"), filepath.Join(opt.WALDir, "gone")))
	select {
	case <-n.Failed():
	case <-time.After(time.Minute):
	}
	if err := n.Err(); !errors.Is(err, eventlog.ErrFailed) || !strings.Contains(err.Error(), "removed the Raft log") {
		t.Fatalf("Err: %v, want a failure that names the Raft log", err)
	}
}
