package sqlite

import (
	"context"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/keelson-io/keelson/internal/eventlog"
)

const (
	selectLoad = "SELECT seq, header, key FROM log WHERE seq >= ? AND seq < ? ORDER BY seq"
	selectEnds = "SELECT (SELECT min(seq) FROM log), (SELECT max(seq) FROM log)"

	// loadWorkers scan and decode ranges of at least rangeWidth seqs in parallel. After
	// many deletions there are more ranges than records, so loadRanges limits their
	// number.
	loadWorkers = 2
	rangeWidth  = 4096
	loadRanges  = 8192
)

// Load implements eventlog.Log. It does not read values.
func (l *Log) Load(ctx context.Context, fn func(*eventlog.Record) error) (eventlog.Head, error) {
	head, err := l.load(ctx, fn)
	if err != nil {
		return eventlog.Head{}, fmt.Errorf("load %s: %w", l.path, err)
	}
	return head, nil
}

func (l *Log) load(ctx context.Context, fn func(*eventlog.Record) error) (eventlog.Head, error) {
	if err := l.acquire(ctx); err != nil {
		return eventlog.Head{}, err
	}
	defer l.release()
	// Open has emptied the WAL, unless another program was reading.
	t, err := l.tree(nil)
	read := l.loadRange
	if t != nil {
		t.SkipValues = true
		read = l.treeRange(t, loadRow)
	}
	if err != nil {
		return eventlog.Head{}, l.diagnose(err)
	}
	ld, err := l.loadAll(ctx, read, fn)
	if err != nil {
		return eventlog.Head{}, l.diagnose(err)
	}
	l.head.compaction, l.head.revision = ld.Compaction, ld.Newest.Revision
	return ld.Newest, nil
}

// rangeReader returns the records with seqs in [from, to), in order.
type rangeReader func(ctx context.Context, from, to int64) ([]*eventlog.Record, error)

// loadAll calls fn with all records, and makes sure that they are complete and in order.
func (l *Log) loadAll(ctx context.Context, read rangeReader, fn func(*eventlog.Record) error) (*eventlog.Loading, error) {
	var ld *eventlog.Loading
	var oldest, newest int64
	err := l.read(ctx, func(c *conn) error {
		ends, err := c.ints(selectEnds)
		if err != nil {
			return err
		}
		oldest, newest = ends[0], ends[1]
		k, err := readKept(c)
		ld = &eventlog.Loading{Floor: k.floor, Deleted: k.deleted, Newest: eventlog.Head{Revision: k.revision}}
		return err
	})
	if err != nil {
		return nil, err
	}
	if newest > 0 {
		if err := scanRanges(ctx, oldest, newest, read, func(records []*eventlog.Record) error {
			for _, r := range records {
				if err := ld.Add(r); err != nil {
					return err
				}
				if err := fn(r); err != nil {
					return err
				}
			}
			return nil
		}); err != nil {
			return nil, err
		}
	}
	return ld, ld.Finish(newest, ld.Newest.Position)
}

// scanRanges calls fn with the records of [oldest, newest] in order, one range at a time.
func scanRanges(ctx context.Context, oldest, newest int64, read rangeReader, fn func([]*eventlog.Record) error) error {
	width := max(rangeWidth, (newest-oldest)/loadRanges+1)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	group, ctx := errgroup.WithContext(ctx)
	var results [loadWorkers]chan []*eventlog.Record
	for w := range results {
		results[w] = make(chan []*eventlog.Record, 2)
		group.Go(func() error {
			defer close(results[w])
			for from := oldest + int64(w)*width; from <= newest; from += loadWorkers * width {
				records, err := read(ctx, from, from+width)
				if err != nil {
					return err
				}
				select {
				case results[w] <- records:
				case <-ctx.Done():
					return ctx.Err()
				}
			}
			return nil
		})
	}
	for w, from := 0, oldest; from <= newest; w, from = (w+1)%loadWorkers, from+width {
		records, ok := <-results[w]
		if !ok {
			break // the group has the worker's error
		}
		if err := fn(records); err != nil {
			cancel()
			_ = group.Wait() // its error is only the cancellation
			return err
		}
	}
	return group.Wait()
}

// loadRange is a rangeReader that uses SQLite.
func (l *Log) loadRange(ctx context.Context, from, to int64) ([]*eventlog.Record, error) {
	var records []*eventlog.Record
	err := l.read(ctx, func(c *conn) error {
		return c.query(func(row row) error {
			w := rowOf(row)
			r, err := w.Loaded()
			records = append(records, &r)
			return err
		}, selectLoad, from, to)
	})
	return records, err
}
