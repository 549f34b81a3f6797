package sqlite

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
)

const (
	// Between two checks of the time, about chunkTime passes: for a run of at most
	// chunkRows deleted records, or for some moved pages.
	chunkTime = 20 * time.Microsecond
	chunkRows = 64

	// Under write load, compaction piggybacks on the transactions of appends, which would
	// otherwise wait for its fsyncs. It may add 1/piggybackShare to a batch's time, of which
	// piggybackCost is fixed overhead.
	//
	// After quietTime without a batch, it uses its own transactions, each about as long as
	// a batch so that a new batch waits only briefly. After idleTime they take maxPace.
	piggybackShare = 2
	piggybackCost  = 50 * time.Microsecond
	quietTime      = 10 * time.Millisecond
	idleTime       = time.Second
	minPace        = 100 * time.Microsecond
	maxPace        = 3 * time.Millisecond
)

// compaction is the work of Compact and Defragment. Batches do a part of it.
type compaction struct {
	one     chan struct{} // holds a token while a Compact or Defragment runs
	waiting atomic.Int32  // how many wait for one

	left        atomic.Int64 // length of pending after the last commit
	piggybacked atomic.Int64 // how many batches have done some of the work
	frames      atomic.Int64 // how many its own transactions have added to the WAL since drain awaited a checkpoint

	// These belong to the holder of writer's token.
	pending   []int64    // records that Compact must still delete, in order
	freeLimit *freeLimit // how many pages may stay free; nil if none are to be returned
	chunk     int        // how many records are deleted at once
	pace      pace
}

func newCompaction() compaction {
	return compaction{one: make(chan struct{}, 1), chunk: 1, pace: pace{batch: time.Millisecond}}
}

// pace measures how long batches take. The work that they do for Compact is in
// proportion.
type pace struct {
	batch  time.Duration // about how long a batch takes, without work for Compact
	worked time.Duration // how long the current batch worked for Compact
	last   time.Time     // when the last batch was done
}

// Compact implements eventlog.Log. The file keeps its size: see vacuumLoop.
func (l *Log) Compact(ctx context.Context, seqs []int64) error {
	return l.exclusive(ctx, func() error {
		if err := l.scheduleDeletes(ctx, seqs); err != nil {
			return err
		}
		return l.drain(ctx, func() bool { return l.compaction.left.Load() > 0 }, l.deletePending)
	})
}

// exclusive runs fn while no other Compact or Defragment runs. Afterwards batches have no
// work left to do for it.
func (l *Log) exclusive(ctx context.Context, fn func() error) error {
	if err := l.enter(ctx); err != nil {
		return err
	}
	defer l.leave()
	return fn()
}

// enter waits until no Compact or Defragment runs. leave lets the next one in.
func (l *Log) enter(ctx context.Context) error {
	if err := errors.Join(l.check(), ctx.Err()); err != nil {
		return err
	}
	l.compaction.waiting.Add(1)
	var err error
	select {
	case l.compaction.one <- struct{}{}:
	case <-l.done:
		err = eventlog.ErrClosed
	case <-ctx.Done():
		err = ctx.Err()
	}
	l.compaction.waiting.Add(-1)
	return err
}

func (l *Log) leave() {
	if l.acquire(context.Background()) == nil { // else the log is closed or has failed, and nobody writes
		l.compaction.pending, l.compaction.freeLimit = nil, nil
		l.release()
	}
	l.scans.held.Store(0)
	<-l.compaction.one
}

// scheduleDeletes sets the records to delete.
func (l *Log) scheduleDeletes(ctx context.Context, seqs []int64) error {
	seqs = slices.Clone(seqs)
	slices.Sort(seqs)
	if err := l.acquire(ctx); err != nil {
		return err
	}
	defer l.release()
	n, _ := slices.BinarySearch(seqs, l.head.compaction)
	if n < len(seqs) && seqs[n] <= l.head.seq {
		return fmt.Errorf("compact: record %d is not below the newest compaction, record %d", seqs[n], l.head.compaction)
	}
	l.compaction.pending = seqs[:n] // the others do not exist
	l.compaction.left.Store(int64(n))
	return nil
}

// drain runs work in separate transactions until none is left. It pauses for checkpoints, while
// appends do the work, and while a Scan is open.
func (l *Log) drain(ctx context.Context, left func() bool, work func(more func() bool) error) error {
	l.compaction.frames.Store(0) // a small compaction causes no checkpoint
	for left() {
		if l.compaction.frames.Load()*frameSize >= walStep {
			l.compaction.frames.Store(0)
			if err := l.awaitCheckpoint(ctx); err != nil {
				return err
			}
		}
		piggybacked := l.compaction.piggybacked.Load()
		if err := l.step(ctx, work); err != nil {
			return err
		}
		for held := l.scans.open.Load() > 0; left() && (held || piggybacked != l.compaction.piggybacked.Load()); held = l.scans.open.Load() > 0 {
			piggybacked = l.compaction.piggybacked.Load()
			start := time.Now()
			if err := l.pause(ctx); err != nil {
				return err
			}
			if held {
				l.scans.held.Add(int64(time.Since(start)))
			}
		}
	}
	return nil
}

// pause waits for quietTime.
func (l *Log) pause(ctx context.Context) error {
	select {
	case <-time.After(quietTime):
		return nil
	case <-l.ended:
		return l.Err()
	case <-l.done:
		return eventlog.ErrClosed
	case <-ctx.Done():
		return ctx.Err()
	}
}

// piggyback does some of Compact's work in the transaction of a batch. It reports whether
// there was any.
func (l *Log) piggyback() (some bool, err error) {
	if l.scans.open.Load() > 0 {
		return false, nil
	}
	c, work := &l.compaction, l.deletePending
	if len(c.pending) == 0 {
		if c.freeLimit == nil {
			return false, nil
		}
		work = func(more func() bool) error { return l.movePages(*c.freeLimit, more) }
	}
	c.piggybacked.Add(1)
	start := time.Now()
	err = work(func() bool { return time.Since(start) < c.pace.batch/piggybackShare-piggybackCost })
	c.pace.worked = time.Since(start)
	if errors.Is(err, errStuck) {
		c.freeLimit, err = nil, nil // vacuum will find the same error
	}
	return true, err
}

// note notes how long the batch took that began at start. The pace changes in small
// steps, so that it approaches the median.
func (p *pace) note(start time.Time) {
	p.last = time.Now()
	took := p.last.Sub(start) - 2*p.worked // COMMIT writes the changes, which takes about as long again
	p.worked = 0
	if took > p.batch {
		p.batch = min(p.batch+p.batch/16, maxPace)
	} else {
		p.batch = max(p.batch-p.batch/16, minPace)
	}
}

// deletePending deletes pending records in the current transaction, from the first one on,
// until more returns false.
func (l *Log) deletePending(more func() bool) error {
	c := &l.compaction
	var floor, deleted int64
	for first := true; len(c.pending) > 0 && (first || more()); first = false {
		start := time.Now()
		n := run(c.pending[:min(len(c.pending), c.chunk)])
		changes, err := l.writer.execChanges("DELETE FROM log WHERE seq BETWEEN ? AND ?", c.pending[0], c.pending[n-1])
		if err != nil {
			return fmt.Errorf("delete records %d to %d: %w", c.pending[0], c.pending[n-1], err)
		}
		switch took := time.Since(start); {
		case took > 2*chunkTime:
			c.chunk = max(n/2, 1)
		case took < chunkTime && n == c.chunk:
			c.chunk = min(2*n, chunkRows)
		}
		if changes > 0 {
			floor = c.pending[n-1]
			deleted += changes
		}
		c.pending = c.pending[n:]
	}
	if deleted == 0 {
		return nil
	}
	k, err := readKept(l.writer.conn)
	if err != nil {
		return err
	}
	return writeKept(l.writer.conn, kept{max(k.floor, floor), k.deleted + deleted, l.head.revision})
}

// run returns how many of seqs, which are sorted, follow each other without a gap from
// the first on.
func run(seqs []int64) int {
	n := 1
	for n < len(seqs) && seqs[n] == seqs[0]+int64(n) {
		n++
	}
	return n
}

// step runs fn in its own write transaction, unless a Scan is open. fn should end soon
// after more returns false.
func (l *Log) step(ctx context.Context, fn func(more func() bool) error) error {
	if err := l.acquire(ctx); err != nil {
		return err
	}
	defer l.release()
	if l.scans.open.Load() > 0 {
		return nil
	}
	return l.retryOnFull(0, func() error { return l.transact(fn) })
}

// transact is step for the holder of the token.
func (l *Log) transact(fn func(more func() bool) error) error {
	start, limit := time.Now(), l.compaction.pace.batch
	if start.Sub(l.compaction.pace.last) > idleTime {
		limit = maxPace
	}
	if err := l.begin(); err != nil {
		return l.fail(err)
	}
	pending := l.compaction.pending
	if err := fn(func() bool { return l.writer.waiting.Load() == 0 && time.Since(start) < limit }); err != nil {
		l.compaction.pending = pending
		return l.rollback(err)
	}
	if err := l.commit(); err != nil {
		l.compaction.pending = pending
		return err
	}
	before := l.wal.frames.Load()
	l.afterCommit()
	added := l.wal.frames.Load()
	if added > before { // else the WAL has started over
		added -= before
	}
	l.compaction.frames.Add(added)
	return nil
}

// Defragment implements eventlog.Log. It removes all free pages, in small transactions,
// truncates the database and the WAL, and erases the remains of deleted records (erase.go).
func (l *Log) Defragment(ctx context.Context, c eventlog.Cleanup) error {
	return l.exclusive(ctx, func() error {
		if err := l.vacuum(ctx, freeLimit{0, 0}, func() bool { return true }); err != nil {
			return err
		}
		// Space comes first: erasing needs some, and may be interrupted.
		if _, err := l.truncateWAL(ctx); err != nil || c == eventlog.FreeSpace {
			return err
		}
		return l.erase(ctx)
	})
}
