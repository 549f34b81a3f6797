package sqlite

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/eventlog"
)

const (
	selectFrom  = "SELECT seq, header, key, value, batch FROM log WHERE seq >= ? ORDER BY seq"
	selectFirst = "SELECT seq, header, key FROM log WHERE seq >= ? ORDER BY seq LIMIT 1"
	selectValue = "SELECT seq, header, key, value FROM log WHERE seq = ?"
)

// valuesGroup is how many seqs one query asks for. This halves the time for each.
const valuesGroup = 64

var selectValues = "SELECT seq, header, key, value FROM log WHERE seq IN (?" + strings.Repeat(",?", valuesGroup-1) + ") ORDER BY seq"

// recordsGroup is valuesGroup for Records: their values may be large.
const recordsGroup = 16

var selectRecords = "SELECT seq, header, key, value FROM log WHERE seq IN (?" + strings.Repeat(",?", recordsGroup-1) + ") ORDER BY seq"

// errLimitReached ends a query early.
var errLimitReached = errors.New("enough")

// readPool has the connections that read. A caller that takes one puts it back. A caller
// that holds all of them knows that nobody reads.
type readPool struct {
	idle chan *conn
	size int // number of connections; set by open
}

// holdAll waits until nobody reads, and keeps it so until release.
func (p *readPool) holdAll() (release func()) {
	held := make([]*conn, p.size)
	for i := range held {
		held[i] = <-p.idle
	}
	return func() {
		for _, c := range held {
			p.idle <- c
		}
	}
}

// reader takes a connection from the pool. Put it back with l.readers.idle <- c.
func (l *Log) reader(ctx context.Context) (*conn, error) {
	if err := errors.Join(l.check(), ctx.Err()); err != nil {
		return nil, err
	}
	select {
	case c := <-l.readers.idle:
		if err := l.check(); err != nil {
			l.readers.idle <- c
			return nil, err
		}
		return c, nil
	case <-l.done:
		return nil, eventlog.ErrClosed
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// read runs fn in a read transaction, which sees one state of the database. Checkpoints
// cannot pass that state meanwhile.
func (l *Log) read(ctx context.Context, fn func(*conn) error) error {
	c, err := l.reader(ctx)
	if err != nil {
		return err
	}
	defer func() { l.readers.idle <- c }()
	if err := c.exec("BEGIN"); err != nil {
		return l.fail(err)
	}
	err = fn(c)
	if endErr := c.exec("COMMIT"); endErr != nil {
		err = errors.Join(err, endErr)
	}
	// A damaged record affects only its reader: other records may still be read. A disk
	// that does not answer affects everybody.
	if err = l.diagnose(err); errors.Is(err, eventlog.ErrFailed) {
		l.stop(err)
	}
	return err
}

// Tail implements eventlog.Log. It returns fewer batches than asked for if they have
// several megabytes, so that no read holds up checkpoints for long.
func (l *Log) Tail(ctx context.Context, after eventlog.Position, limit int) ([]eventlog.Batch, error) {
	if err := errors.Join(l.check(), ctx.Err()); err != nil {
		return nil, err
	}
	after = max(after, 0)
	head := l.head.position.Load()
	if int64(after) >= head {
		return nil, nil
	}
	var batches []eventlog.Batch
	err := l.read(ctx, func(c *conn) error {
		known, err := readKept(c)
		if err != nil {
			return err
		}
		first, err := firstAfter(c, after)
		if err != nil {
			return err
		}
		b := eventlog.Batcher{Limit: limit, Floor: known.floor, Position: after}
		err = c.query(func(row row) error {
			w := rowOf(row)
			more, err := b.Add(&w)
			if err == nil && !more {
				err = errLimitReached
			}
			return err
		}, selectFrom, first)
		if err != nil && !errors.Is(err, errLimitReached) {
			return err
		}
		if len(b.Batches) == 0 {
			return fmt.Errorf("%w: nothing follows position %d although the head is at %d", eventlog.ErrCorrupt, after, head)
		}
		batches = b.Batches
		return nil
	})
	return batches, err
}

// firstAfter returns the lowest remaining seq of a position above after. Positions never
// decrease with rising seqs, so it uses a binary search. There always is one: the newest
// record is never deleted.
func firstAfter(c *conn, after eventlog.Position) (int64, error) {
	if after <= 0 {
		return c.int("SELECT min(seq) FROM log")
	}
	newest, err := c.int("SELECT max(seq) FROM log")
	if err != nil {
		return 0, err
	}
	low, high := int64(1), newest // the result is in [low, high]
	for low < high {
		middle := low + (high-low)/2
		var found eventlog.Record
		err := c.query(func(r row) error {
			w := rowOf(r)
			found, err = w.Loaded()
			return err
		}, selectFirst, middle)
		if err != nil {
			return 0, err
		}
		switch {
		case found.Seq == 0:
			return 0, fmt.Errorf("%w: there is no record from %d on, but %d should exist", eventlog.ErrCorrupt, middle, newest)
		case found.Position > after:
			high = middle
		default:
			low = found.Seq + 1
		}
	}
	return c.int("SELECT min(seq) FROM log WHERE seq >= ?", low)
}

// Values implements eventlog.Log.
func (l *Log) Values(ctx context.Context, seqs []int64, loan *eventlog.Loan) ([][]byte, error) {
	if err := errors.Join(l.check(), ctx.Err()); err != nil {
		return nil, err
	}
	// In order of seq, neighbors are on the same page.
	order := make([]int, len(seqs))
	for i := range order {
		order[i] = i
	}
	slices.SortFunc(order, func(i, j int) int { return cmp.Compare(seqs[i], seqs[j]) })
	f := fetch{seqs: seqs, order: order, values: make([][]byte, len(seqs)), loan: loan}
	f.order = l.pages.Values(seqs, order, f.values, loan)
	for len(f.order) > 0 {
		err := l.read(ctx, func(c *conn) error {
			for f.bytes = 0; len(f.order) > 0 && f.bytes < eventlog.ReadBytes; {
				if err := f.next(c); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	return f.values, nil
}

// Records implements eventlog.Log.
func (l *Log) Records(ctx context.Context, seqs []int64) (records []eventlog.Record, rest []int64, err error) {
	if err := errors.Join(l.check(), ctx.Err()); err != nil {
		return nil, nil, err
	}
	err = l.read(ctx, func(c *conn) error {
		var args [recordsGroup]any
		for read := 0; len(seqs) > 0 && read < eventlog.ScanBytes; {
			n := min(len(seqs), recordsGroup)
			for i := range args { // a short group repeats its last seq
				args[i] = seqs[min(i, n-1)]
			}
			err := c.query(func(row row) error {
				w := rowOf(row)
				r, err := w.Record()
				records = append(records, r)
				read += len(r.Key) + len(r.Value)
				return err
			}, selectRecords, args[:]...)
			if err != nil {
				return err
			}
			seqs = seqs[n:]
		}
		return nil
	})
	if err != nil {
		return nil, nil, err
	}
	return records, seqs, nil
}

// fetch is one call of Values.
type fetch struct {
	seqs   []int64
	order  []int // indexes of the seqs that remain, in order of seq
	values [][]byte
	loan   *eventlog.Loan
	bytes  int // bytes read in this transaction
	args   [valuesGroup]any
}

// next runs one query, for one seq or a group of them.
func (f *fetch) next(c *conn) error {
	sql, n := selectValue, 1
	if len(f.order) >= valuesGroup/4 {
		sql, n = selectValues, valuesGroup
	}
	for i := range n { // a short group repeats its last seq
		f.args[i] = f.seqs[f.order[min(i, len(f.order)-1)]]
	}
	end := len(f.order) - min(n, len(f.order)) // how many remain after this group
	err := c.query(func(row row) error {
		w := rowOf(row)
		r, err := w.Record()
		if err != nil {
			return err
		}
		if f.seqs[f.order[0]] != r.Seq {
			return errLimitReached // that record is missing
		}
		f.bytes += len(r.Value)
		f.values[f.order[0]] = r.Value
		for f.order = f.order[1:]; len(f.order) > end && f.seqs[f.order[0]] == r.Seq; f.order = f.order[1:] {
			f.values[f.order[0]] = bytes.Clone(r.Value) // the same seq again
		}
		return nil
	}, sql, f.args[:n]...)
	if errors.Is(err, errLimitReached) || err == nil && len(f.order) > end {
		err = missing(c, f.seqs[f.order[0]])
	}
	return err
}

// missing says why record seq was not found.
func missing(c *conn, seq int64) error {
	known, err := readKept(c)
	if err != nil {
		return err
	}
	newest, err := c.int("SELECT max(seq) FROM log")
	if err != nil {
		return err
	}
	return eventlog.Missing(seq, known.floor, newest)
}
