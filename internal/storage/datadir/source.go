package datadir

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/history/archive"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/datalog"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/pkg/drivers/sqlite"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// History implements driver.Offline: each node of a cluster has its own.
func (p Place) History() archive.Blobs { return archive.InDirectory(string(p)) }

// Source implements driver.Offline.
func (p Place) Source(ctx context.Context, opt driver.SourceOptions) (snapshot.Source, error) {
	dir := string(p)
	log, err := open(ctx, dir, opt.Logger)
	if errors.Is(err, sqlite.ErrLocked) {
		return nil, fmt.Errorf("%w: stop that process, or read the running server by its address", err)
	}
	if errors.Is(err, syscall.EROFS) { // often a failing disk, which should not be mounted for writing
		return nil, fmt.Errorf("%w: while keelson is stopped, copy the whole directory to a writable disk, and use the copy", err)
	}
	if err != nil {
		return nil, durable.Explain(err, dir)
	}
	src, err := datalog.NewSource(ctx, log, opt.History, opt.Logger)
	if err != nil {
		return nil, err
	}
	head, err := log.Head(ctx)
	if err == nil {
		err = complete(dir, head, opt.Logger)
	}
	if err != nil {
		return nil, errors.Join(err, src.Close())
	}
	return src, nil
}

func open(ctx context.Context, dir string, logger *logrus.Entry) (*sqlite.Log, error) {
	if _, err := os.Stat(filepath.Join(dir, layout.Database)); errors.Is(err, fs.ErrNotExist) {
		return nil, noDatabase(dir)
	} else if err != nil {
		return nil, err
	}
	opt := sqlite.Options{Dir: dir, Offline: true, Logger: logger}
	_, node, err := raftlog.Identify(dir)
	if err != nil {
		return nil, err
	}
	if node {
		if err := raftlog.CheckDatabaseWAL(ctx, dir); err != nil {
			return nil, err
		}
		opt.Synchronous = sqlite.UnsafeLosesAcknowledgedWritesOnPowerCut
	}
	return sqlite.Open(ctx, opt)
}

// complete fails if dir belongs to a cluster node, and its database, which is at
// position at, lacks writes of the node's Raft log. Only the cluster knows whether
// these were committed.
func complete(dir string, at eventlog.Position, logger *logrus.Entry) error {
	if _, node, err := raftlog.Identify(dir); err != nil || !node {
		return err
	}
	to := at
	in, err := raftlog.Inspect(dir)
	if err == nil {
		to, err = in.LeadsTo(at)
	}
	const without = "to use the database without these writes, copy " + layout.Database + " and " + layout.Database + "-wal " +
		"into a directory of their own, and run keelson repair on it"
	switch {
	case err != nil:
		return fmt.Errorf("%s is the data directory of a cluster node, and its last writes are only in its Raft log, which cannot be read; %s: %w", dir, without, err)
	case to > at && in.Members == 1 && layout.Inspect(dir).Marker != layout.Shared && in.OnlyLazyAfter(at):
		logger.Warnf("%s was not stopped normally, so its newest %d writes are omitted; they are only lease renewals, Events and similar bookkeeping. To include them, start the node and stop it again", dir, to-at)
	case to > at:
		return fmt.Errorf("%s is the data directory of a cluster node, and its Raft log has %d writes that its database lacks; only the cluster knows which of them were committed: save a snapshot of a running server of the cluster; or, if the majority is lost or you cannot log in, stop all nodes, choose the one with the newest data (docs/cluster-recovery.md#when-the-majority-is-lost-for-good), start it once with --force-new-cluster, stop it normally when it is ready, and save again with --data-dir, after which the other nodes must not start with their old data; %s", dir, to-at, without)
	case in.Members > 1 || layout.Inspect(dir).Marker == layout.Shared: // members may have joined since the mark
		logger.Warnf("%s belongs to one node of a cluster, and other nodes may have later writes. Before you restore from it, stop all nodes, run keelson check on each, and use the one whose last entry has the largest term and then the largest number; here it is entry %d of term %d", dir, in.Last, in.LastTerm)
		if in.Forced {
			logger.Warn(forcedNote(in))
		}
	}
	return nil
}
