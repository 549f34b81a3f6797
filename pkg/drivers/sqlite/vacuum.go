package sqlite

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
)

const (
	// reuseTime is longer than kube-apiserver's interval of compactions. The writes of one interval reuse the pages that the
	// last compaction has freed. Returning a page costs more than writing it, because SQLite searches its free list for each.
	reuseTime = 6 * time.Minute

	// This many pages may stay free although nothing has used them.
	freeShare    = 0.25
	minFreePages = 4 << 20 / pageSize

	// vacuumStep moves 4 pages.
	vacuumStep = "PRAGMA incremental_vacuum(4)"
)

// errStuck: the database does not get smaller although it has free pages.
var errStuck = errors.New("incremental vacuum makes no progress")

// vacuumLoop returns the pages that stay free for reuseTime to the file system, until Close.
func (l *Log) vacuumLoop() {
	defer l.stopped.Done()
	tick := time.NewTicker(reuseTime)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-l.done:
			return
		}
		if err := l.returnUnused(context.Background()); err != nil && !errors.Is(err, eventlog.ErrClosed) {
			l.backgroundError(err, "cannot return free pages to the file system; it will be retried")
		}
	}
}

// returnUnused returns the pages that have been free since its last call. It stops for a Compact.
func (l *Log) returnUnused(ctx context.Context) error {
	free := l.size.free.Load()
	unused := l.size.leastFree.Swap(free)
	limit := freeLimit{freeShare, max(minFreePages, free-unused)}
	if !limit.exceeded(free, l.size.pages.Load()) {
		return nil
	}
	return l.exclusive(ctx, func() error {
		return l.vacuum(ctx, limit, func() bool { return l.compaction.waiting.Load() == 0 })
	})
}

// freeLimit is how many pages may stay free: a share of all pages or a fixed number,
// whichever is larger.
type freeLimit struct {
	share  float64
	number int64
}

// exceeded reports whether too many pages are free.
func (s freeLimit) exceeded(free, pages int64) bool {
	return free > max(s.number, int64(s.share*float64(pages)))
}

// vacuum moves pages from the end of the file into free ones until s allows the rest, or
// keepGoing returns false.
func (l *Log) vacuum(ctx context.Context, s freeLimit, keepGoing func() bool) error {
	if err := l.acquire(ctx); err != nil {
		return err
	}
	l.compaction.freeLimit = &s
	l.release()
	return l.drain(ctx, func() bool { return s.exceeded(l.size.free.Load(), l.size.pages.Load()) && keepGoing() },
		func(more func() bool) error { return l.movePages(s, more) })
}

// movePages moves pages in the current transaction, until s allows the remaining free
// pages, or more returns false.
func (l *Log) movePages(s freeLimit, more func() bool) error {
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
