package raftlog

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/fileutil"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/cluster/raftpeer"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/space"
)

// A node whose disk is full goes on, as one that lags behind:
//
//	the database   what is applied stays in memory, and in the Raft log, until
//	               there is space for it
//	the Raft log   a write waits for space, and so does every promise that follows
//	               from it: no entry is acknowledged, and no vote given, that is
//	               not durable
//	from others    it takes no entries meanwhile. They go on without it while they
//	               are a majority
//
// Once there is space it takes what it lacks, as after a partition.

// fullPause is the time between attempts to write to a full disk. Each attempt writes
// the whole WAL anew, so attempts get rarer while no space comes free, down to one in
// fullPauses.
const (
	fullPause  = 500 * time.Millisecond
	fullPauses = 64
)

var errStuck = raftpeer.ErrStuck

// isFull reports whether the database had no space for a write, but still works.
func isFull(err error) bool {
	return errors.Is(err, eventlog.ErrFull) && !errors.Is(err, eventlog.ErrFailed)
}

// Disk returns the state of this node's disk.
func (l *Log) Disk() raftpeer.DiskState {
	switch {
	case l.stuck():
		return raftpeer.DiskStuck
	case l.node.disk.space.Full():
		return raftpeer.DiskFull
	}
	return raftpeer.DiskHasRoom
}

func (l *Log) stuck() bool { return l.node.disk.starved.Load() || l.behind.Starved() }

// write writes to the WAL. A new commit index alone is synced only if sync is set. While
// there is no space it waits, until ctx ends.
func (d *disk) write(ctx context.Context, state *raftpb.HardState, entries []*raftpb.Entry, sync bool) error {
	err := d.tryWrite(state, entries, sync)
	if !space.IsFull(err) {
		return err
	}
	d.starved.Store(true)
	defer d.starved.Store(false)
	for pauses := 1; ; pauses = min(2*pauses, fullPauses) {
		before, _ := durable.Free(d.walDir()) // 0 if it is not known
		d.relieve(ctx)
		if err := d.tryWrite(state, entries, sync); !space.IsFull(err) {
			return err
		}
		d.missed()
		for range pauses {
			if !jobs.Sleep(ctx, fullPause) {
				return ctx.Err()
			}
			if free, _ := durable.Free(d.walDir()); free > before {
				break
			}
		}
	}
}

// tryWrite is one attempt of write. It writes again what the attempt before has written
// in part: an entry replaces the one with the same index.
func (d *disk) tryWrite(state *raftpb.HardState, entries []*raftpb.Entry, sync bool) error {
	d.walMu.Lock()
	defer d.walMu.Unlock()
	if d.torn {
		if err := d.mend(); err != nil {
			return err
		}
		if raft.IsEmptyHardState(state) { // the next file begins with what was saved last
			saved, _, err := d.mem.InitialState()
			if err != nil {
				return err
			}
			state = saved
		}
	}
	err := d.wal.Save(state, entries)
	if err == nil && sync {
		err = d.wal.Sync()
	}
	d.torn = space.IsFull(err)
	return err
}

// mend opens the WAL again after a write that has found no space. The caller holds
// walMu.
func (d *disk) mend() (err error) {
	defer recovered(&err)
	if err := errors.Join(d.closeWAL(), removeUnused(d.walDir())); err != nil {
		return err
	}
	mark, state, found, err := d.openWAL()
	if err != nil {
		return errors.Join(err, d.closeWAL())
	}
	if committed, last := d.committed.Load(), mark.GetIndex()+uint64(len(found)); last < committed {
		return fmt.Errorf("%w: after the disk was full, the Raft log ends with entry %d, but entry %d was committed", eventlog.ErrCorrupt, last, committed)
	}
	d.committed.Store(max(d.committed.Load(), state.GetCommit()))
	d.torn, d.from = false, mark.GetIndex()
	return nil
}

// relieve removes files of the WAL while a write to the WAL waits for space: the node
// does not need entries that the database has.
func (l *Log) relieve(ctx context.Context) {
	if l.flush(ctx) != nil || l.local.Checkpoint(ctx) != nil {
		return // there is no space for that either
	}
	l.applied.mu.Lock()
	defer l.applied.mu.Unlock()
	for _, m := range slices.Backward(l.applied.kept.steps) {
		if m.index <= l.node.disk.marked {
			return
		}
		if m.position > l.local.Stats().Checkpointed {
			continue
		}
		done, err := l.node.disk.markTorn(m)
		if err != nil {
			l.stop(err)
			return
		}
		if done {
			l.applied.marks.due = slices.DeleteFunc(l.applied.marks.due, func(due mark) bool { return due.index <= m.index })
			return
		}
	}
}

// lend gives the space of the WAL's next file to the database. The WAL writes its next
// entry only after the database has taken the earlier ones.
func (d *disk) lend() {
	d.walMu.Lock() // else the file may come into use just now
	defer d.walMu.Unlock()
	files, _ := durable.Match(d.walDir(), "*.tmp") // the pattern is well-formed
	for _, file := range files {
		_ = os.Truncate(file, 0) // else there is as little space as before
	}
}

// markTorn is mark for a WAL to which a write has found no space.
func (d *disk) markTorn(m mark) (bool, error) {
	d.walMu.Lock()
	var err error
	if d.torn {
		err = d.mend()
	}
	d.walMu.Unlock()
	if err != nil {
		if space.IsFull(err) {
			err = nil
		}
		return false, err
	}
	return d.mark(m)
}

// removeUnused removes what is left of files that the WAL could not allocate.
func removeUnused(dir string) error {
	files, err := durable.Match(dir, "*.tmp")
	for _, file := range files {
		lock, lockErr := fileutil.TryLockFile(file, os.O_WRONLY, fileutil.PrivateFileMode)
		if lockErr != nil { // it is being allocated, or gone
			continue
		}
		err = errors.Join(err, os.Remove(file), lock.Close())
	}
	return err
}
