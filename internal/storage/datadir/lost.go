package datadir

import (
	"context"
	"fmt"
	"path/filepath"

	"github.com/keelson-io/keelson/internal/base/hints"
	"github.com/keelson-io/keelson/internal/cluster/memberfile"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/history/archive"
	"github.com/keelson-io/keelson/internal/storage/etcddir"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// checkLost refuses a directory that has lost a file with acknowledged writes, before a start
// overwrites the evidence. It leaves a node with a Raft log to package raftlog.
func checkLost(ctx context.Context, dir string) error {
	if _, node, err := raftlog.Identify(dir); err != nil || node {
		return err
	}
	path := filepath.Join(dir, layout.Database)
	if memberfile.Load(dir).Former != 0 { // the node has set its database aside, and gets the leader's
		return nil
	}
	if layout.Lacks(dir, layout.Database) {
		if history, err := archive.InDirectory(dir).List(ctx); len(history) == 0 && !served(dir) {
			return err
		}
		return fmt.Errorf("%w: %s is missing, but the other files show that the directory has had data: put the database back. If it is lost, or to start empty on purpose, move everything in %s aside; then restore a backup (docs/restore.md), or start again. A cluster member must be replaced instead (docs/cluster.md)",
			eventlog.ErrCorrupt, path, dir)
	}
	if !served(dir) { // a copy of the database alone has no WAL or journal either
		return nil
	}
	// A power cut can leave an empty file without any loss, so that only causes a warning.
	if file, err := missingFile(dir); err != nil && layout.Lacks(dir, file) {
		return fmt.Errorf("%w: a start could lose the newest writes and reuse their revisions: put the file back; if it is lost, run: %s",
			err, hints.RepairCommand(path))
	}
	return nil
}

// served reports whether a server has used dir. Removing keelson.db* on purpose also removes the
// lock file, and a first start that fails early leaves no marker for etcd.
func served(dir string) bool {
	return !layout.Lacks(dir, layout.Lock) && !layout.Lacks(dir, etcddir.Database) && !etcddir.Is(dir)
}
