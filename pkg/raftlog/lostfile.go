package raftlog

import (
	"context"
	"path/filepath"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/keelson-io/keelson/internal/base/hints"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/layout"
)

// checkLostDatabase returns an eventlog.ErrCorrupt if the node in dir has no database, and its
// Raft log cannot rebuild one. Call it before the database is opened, which creates an empty one.
func checkLostDatabase(dir string) error {
	if !layout.Lacks(dir, layout.Database) {
		return nil
	}
	in, err := Inspect(dir)
	if err != nil {
		return nil //nolint:nilerr // the node is new, or opening the Raft log reports it
	}
	if layout.Lacks(dir, layout.Database+"-wal") && in.beginsEmpty() {
		return nil
	}
	return hints.LostDatabase.Errorf("%w: %s is missing, and the Raft log cannot replace it",
		eventlog.ErrCorrupt, filepath.Join(dir, layout.Database))
}

// beginsEmpty reports whether the entries are known to follow an empty database.
func (in *Inspection) beginsEmpty() bool {
	switch {
	case in.Durable != nil:
		return *in.Durable == 0
	case in.Mark == 0, in.Mark == firstIndex && in.Members > 1: // only a node that begins alone can begin with data
		return true
	}
	for _, e := range in.entries {
		if e.GetType() == raftpb.EntryNormal && len(e.Data) > 0 {
			batch, err := eventlog.DecodeBatch(e.Data)
			return err == nil && batch.Base == 0
		}
	}
	return false
}

// releaseDatabase lets the database of a cluster of one be used without its Raft log, if it has
// all of that log's writes. Close calls it after a flush, while it still holds the directory's lock.
func (l *Log) releaseDatabase() error {
	if err := l.local.MarkComplete(context.Background()); err != nil {
		return err
	}
	dir := filepath.Dir(l.node.disk.dir)
	applied, _ := l.applied.index.now()
	if last, _ := l.node.disk.mem.LastIndex(); applied < last || layout.Inspect(dir).Marker != layout.Solo {
		return nil
	}
	if err := l.local.Checkpoint(context.Background()); err != nil {
		return err
	}
	return layout.Unmark(dir)
}
