package datadir

import (
	"context"
	"fmt"
	"path/filepath"

	"github.com/keelson-io/keelson/internal/cluster/memberfile"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/history/archive"
	"github.com/keelson-io/keelson/internal/storage/etcddir"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// checkLost refuses a directory that has lost its database, before a start
// creates an empty one. It leaves a node with a Raft log to package raftlog.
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
	return nil
}

// served reports whether a server has used dir. Removing keelson.db* on purpose also removes the
// lock file, and a first start that fails early leaves no marker for etcd.
func served(dir string) bool {
	return !layout.Lacks(dir, layout.Lock) && !layout.Lacks(dir, etcddir.Database) && !etcddir.Is(dir)
}
