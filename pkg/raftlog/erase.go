package raftlog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/space"
)

var errUnmarked = errors.New("the Raft log cannot be shortened yet: its disk is full or slow")

// EraseApplied removes all entries that this node has applied from its disk. Memory keeps them
// for followers that lag behind. The node accepts no entries while it replaces its WAL.
func (l *Log) EraseApplied(ctx context.Context) error {
	if err := l.check(); err != nil {
		return err
	}
	a, d := &l.applied, l.node.disk
	a.mu.Lock()
	index, _ := a.index.now()
	m := mark{index: index, term: a.term, position: l.behind.Head(), conf: a.conf, members: l.Members()}
	a.mu.Unlock()
	if err := l.flush(ctx); err != nil {
		return err
	}
	if err := l.local.Checkpoint(ctx); err != nil {
		return err
	}
	// An entry can be applied before the WAL has recorded its commit, which a mark needs.
	for end := time.Now().Add(l.reads.timeout); d.committed.Load() < m.index && time.Now().Before(end); {
		if !jobs.Sleep(ctx, l.node.tick) {
			return ctx.Err()
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	var err error
	if d.marked < m.index && l.local.Stats().Checkpointed >= m.position {
		_, err = d.markTorn(m)
	}
	if err == nil && d.marked < m.index {
		return errUnmarked
	}
	if err == nil {
		a.marks.due = slices.DeleteFunc(a.marks.due, func(due mark) bool { return due.index <= m.index })
		err = d.dropMarked()
	}
	if err != nil && (!space.IsFull(err) || errors.Is(err, eventlog.ErrFailed)) {
		l.stop(fmt.Errorf("%w: replace the Raft log: %w", eventlog.ErrFailed, err))
	}
	return err
}

// dropMarked replaces the WAL with one that begins at the newest mark. The next write opens it.
func (d *disk) dropMarked() (err error) {
	d.walMu.Lock()
	defer d.walMu.Unlock()
	defer recovered(&err)
	d.torn = true
	if err := d.closeWAL(); err != nil {
		return err
	}
	mark, state, entries, err := d.openWAL()
	if err = errors.Join(err, d.closeWAL()); err != nil {
		return err
	}
	return replaceWAL(d.dir, d.metadata, mark, state, entries)
}
