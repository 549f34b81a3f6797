package sqlite

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/keelson-io/keelson/internal/defrag"
	"github.com/keelson-io/keelson/pkg/eventlog"
)

const (
	// Between two checks of the time, about chunkTime passes: for a run of at most
	// chunkRows deleted records, or for some moved pages.
	chunkTime = 20 * time.Microsecond
	chunkRows = 64

	// While batches come, Compact makes no transactions of its own: an Append would wait
	// for their fsync. Instead each batch also deletes some records. This takes up to
	// half of the time of the batch itself (alongShare). alongCost of that is for pages
	// that every deletion changes.
	//
	// After a pause of quietTime, Compact goes on in its own transactions. They delete
	// for about as long as a batch takes, so that a batch which comes meanwhile waits
	// only a little. If no batch came for idleTime, they take maxPace.
	alongShare = 2
	alongCost  = 50 * time.Microsecond
	quietTime  = 10 * time.Millisecond
	idleTime   = time.Second
	minPace    = 100 * time.Microsecond
	maxPace    = 3 * time.Millisecond

	// This many pages may stay free for future writes. Compact returns the rest. With a
	// smaller share, pages would be moved although the space is soon needed again.
	freeShare  = 0.25
	freeNumber = 4 << 20 / pageSize

	// vacuumStep moves 4 pages.
	vacuumStep = "PRAGMA incremental_vacuum(4)"
)

// errStuck: the database does not get smaller although it has free pages.
var errStuck = errors.New("incremental vacuum makes no progress")

// compaction is the work of Compact and Defragment. Batches do a part of it.
type compaction struct {
	one     chan struct{} // holds a token while a Compact or Defragment runs
	waiting atomic.Int32  // how many wait for one
	freed   chan struct{} // buffered; tells vacuumLoop to check

	left  atomic.Int64 // length of doomed after the last commit
	along atomic.Int64 // how many batches have done some of the work

	// These belong to the holder of writer's token.
	doomed []int64 // records that Compact must still delete, in order
	spare  *spare  // how many pages may stay free; nil if none are to be returned
	chunk  int     // how many records are deleted at once
	pace   pace
}

func newCompaction() compaction {
	return compaction{one: make(chan struct{}, 1), freed: make(chan struct{}, 1), chunk: 1, pace: pace{batch: time.Millisecond}}
}

// pace measures how long batches take. The work that they do for Compact is in
// proportion.
type pace struct {
	batch  time.Duration // about how long a batch takes, without work for Compact
	worked time.Duration // how long the current batch worked for Compact
	last   time.Time     // when the last batch was done
}

// Compact implements eventlog.Log. Free pages are returned to the file system after
// Compact has returned.
func (l *Log) Compact(ctx context.Context, seqs []int64) error {
	err := l.alone(ctx, func() error {
		if err := l.doom(ctx, seqs); err != nil {
			return err
		}
		return l.workOff(ctx, func() bool { return l.compaction.left.Load() > 0 }, l.deleteDoomed)
	})
	select {
	case l.compaction.freed <- struct{}{}:
	default: // vacuumLoop will check anyway
	}
	return err
}

// vacuumLoop returns the pages that Compact has freed, until Close. It stops for another
// Compact, which wakes it again.
func (l *Log) vacuumLoop() {
	defer l.stopped.Done()
	ctx := context.Background()
	for {
		select {
		case <-l.compaction.freed:
		case <-l.done:
			return
		}
		err := l.alone(ctx, func() error {
			return l.vacuum(ctx, spare{freeShare, freeNumber}, func() bool { return l.compaction.waiting.Load() == 0 })
		})
		if err != nil && !errors.Is(err, eventlog.ErrClosed) {
			l.mishap(err, "cannot return free pages to the file system; the next compaction will retry")
		}
	}
}

// alone runs fn while no other Compact or Defragment runs. Afterwards batches have no
// work left to do for it.
func (l *Log) alone(ctx context.Context, fn func() error) error {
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
		l.compaction.doomed, l.compaction.spare = nil, nil
		l.release()
	}
	l.scans.held.Store(0)
	<-l.compaction.one
}

// doom notes which records to delete.
func (l *Log) doom(ctx context.Context, seqs []int64) error {
	seqs = slices.Clone(seqs)
	slices.Sort(seqs)
	if err := l.acquire(ctx); err != nil {
		return err
	}
	defer l.release()
	n, _ := slices.BinarySearch(seqs, l.head.mark)
	if n < len(seqs) && seqs[n] <= l.head.seq {
		return fmt.Errorf("compact: record %d is not below the newest compaction mark, record %d", seqs[n], l.head.mark)
	}
	l.compaction.doomed = seqs[:n] // the others do not exist
	l.compaction.left.Store(int64(n))
	return nil
}

// workOff runs work in its own transactions until none is left. It waits while batches do
// the work, or while Scans hold it up.
func (l *Log) workOff(ctx context.Context, left func() bool, work func(more func() bool) error) error {
	for left() {
		along := l.compaction.along.Load()
		if err := l.step(ctx, work); err != nil {
			return err
		}
		for held := l.scans.open.Load() > 0; left() && (held || along != l.compaction.along.Load()); held = l.scans.open.Load() > 0 {
			along = l.compaction.along.Load()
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

// takeAlong does some of Compact's work in the transaction of a batch. It reports whether
// there was any.
func (l *Log) takeAlong() (some bool, err error) {
	if l.scans.open.Load() > 0 {
		return false, nil
	}
	c, work := &l.compaction, l.deleteDoomed
	if len(c.doomed) == 0 {
		if c.spare == nil {
			return false, nil
		}
		work = func(more func() bool) error { return l.movePages(*c.spare, more) }
	}
	c.along.Add(1)
	start := time.Now()
	err = work(func() bool { return time.Since(start) < c.pace.batch/alongShare-alongCost })
	c.pace.worked = time.Since(start)
	if errors.Is(err, errStuck) {
		c.spare, err = nil, nil // vacuum will find the same error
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

// deleteDoomed deletes doomed records in the current transaction, from the first one on,
// until more returns false.
func (l *Log) deleteDoomed(more func() bool) error {
	c := &l.compaction
	var floor, deleted int64
	for first := true; len(c.doomed) > 0 && (first || more()); first = false {
		start := time.Now()
		n := run(c.doomed[:min(len(c.doomed), c.chunk)])
		changes, err := l.writer.execChanges("DELETE FROM log WHERE seq BETWEEN ? AND ?", c.doomed[0], c.doomed[n-1])
		if err != nil {
			return fmt.Errorf("delete records %d to %d: %w", c.doomed[0], c.doomed[n-1], err)
		}
		switch took := time.Since(start); {
		case took > 2*chunkTime:
			c.chunk = max(n/2, 1)
		case took < chunkTime && n == c.chunk:
			c.chunk = min(2*n, chunkRows)
		}
		if changes > 0 {
			floor = c.doomed[n-1]
			deleted += changes
		}
		c.doomed = c.doomed[n:]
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
	return l.whileFull(0, func() error { return l.transact(fn) })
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
	doomed := l.compaction.doomed
	if err := fn(func() bool { return l.writer.waiting.Load() == 0 && time.Since(start) < limit }); err != nil {
		l.compaction.doomed = doomed
		return l.rollback(err)
	}
	if err := l.commit(); err != nil {
		l.compaction.doomed = doomed
		return err
	}
	l.afterCommit()
	return nil
}

// spare is how many pages may stay free: this share of all pages, or this number if that
// is more.
type spare struct {
	share  float64
	number int64
}

// exceeded reports whether too many pages are free.
func (s spare) exceeded(free, pages int64) bool {
	return free > max(s.number, int64(s.share*float64(pages)))
}

// vacuum moves pages from the end of the file into free ones until s allows the rest, or
// goOn returns false.
func (l *Log) vacuum(ctx context.Context, s spare, goOn func() bool) error {
	if err := l.acquire(ctx); err != nil {
		return err
	}
	l.compaction.spare = &s
	l.release()
	return l.workOff(ctx, func() bool { return s.exceeded(l.size.free.Load(), l.size.pages.Load()) && goOn() },
		func(more func() bool) error { return l.movePages(s, more) })
}

// movePages moves pages in the current transaction, until s allows the remaining free
// pages, or more returns false.
func (l *Log) movePages(s spare, more func() bool) error {
	pages := l.size.pages.Load()
	free, err := l.writer.int("PRAGMA freelist_count")
	for first := true; err == nil && s.exceeded(free, pages) && (first || more()); first = false {
		before := free
		if err = l.writer.exec(vacuumStep); err != nil {
			return err
		}
		if free, err = l.writer.int("PRAGMA freelist_count"); err == nil && free >= before {
			err = fmt.Errorf("%w: %d pages are free", errStuck, free)
		}
	}
	return err
}

// Defragment implements eventlog.Log. It removes all free pages, in small transactions,
// truncates the database and the WAL, and erases the remains of deleted records (erase.go).
func (l *Log) Defragment(ctx context.Context) error {
	return l.alone(ctx, func() error {
		if err := l.vacuum(ctx, spare{0, 0}, func() bool { return true }); err != nil {
			return err
		}
		// Space comes first: erasing needs some, and may be interrupted.
		if _, err := l.truncateWAL(ctx); err != nil || defrag.IsSpaceOnly(ctx) {
			return err
		}
		return l.erase(ctx)
	})
}
