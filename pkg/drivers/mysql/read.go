package mysql

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/keelson-io/keelson/pkg/drivers/sharedlog"
	"github.com/keelson-io/keelson/pkg/eventlog"
)

const (
	// pageOf returns the seqs of as many records as fit into a number of bytes. Sizes
	// have their own column, so no unwanted value is read.
	pageOf = "(SELECT seq, SUM(bytes) OVER (ORDER BY seq) - bytes AS preceding FROM (SELECT seq, bytes FROM keelson_log WHERE %s) p)"

	selectFirst = "SELECT seq FROM keelson_log WHERE begins = ?"
)

var (
	// selectTail returns at least one row, with the state of the log and, if it still
	// exists, the id of the batch before. The rows are not sorted: for that the server
	// would write them, with their values, into a file first.
	selectTail = "SELECT h.position, h.newest, h.epoch, k.floor, (SELECT batch FROM keelson_log WHERE begins = ?)," +
		" r.seq, r.header, r.`key`, r.value, r.batch" +
		" FROM keelson_log h JOIN keelson_kept k ON k.id = 1" +
		" LEFT JOIN " + fmt.Sprintf(pageOf, "seq >= ? ORDER BY seq LIMIT ?") + " q ON q.preceding < ?" +
		" LEFT JOIN keelson_log r ON r.seq = q.seq WHERE h.seq = 0"

	// selectValues returns records in order. Each row also tells whether the log is still
	// the same one: it has the epoch and, if it still exists, the id of a batch.
	selectValues = "SELECT r.seq, r.header, r.`key`, r.value, (SELECT epoch FROM keelson_log WHERE seq = 0), (SELECT batch FROM keelson_log WHERE begins = ?)" +
		" FROM " + fmt.Sprintf(pageOf, "seq > 0 AND seq IN (%s)") + " q STRAIGHT_JOIN keelson_log r ON r.seq = q.seq WHERE q.preceding < ? ORDER BY q.seq"

	selectMissing = "SELECT k.floor, h.newest, (SELECT COUNT(*) FROM keelson_log WHERE seq = ?)" +
		" FROM keelson_log h CROSS JOIN keelson_kept k WHERE h.seq = 0 AND k.id = 1"
)

// Tail implements eventlog.Log. It returns fewer batches than asked for if they have
// several megabytes.
func (l *Log) Tail(ctx context.Context, after eventlog.Position, limit int) ([]eventlog.Batch, error) {
	if err := l.reader(ctx); err != nil {
		return nil, err
	}
	defer func() { <-l.readers }()
	if err := l.settle(ctx); err != nil {
		return nil, err
	}
	t := sharedlog.Tail{After: max(after, 0), Limit: limit, Past: l.past()}
	batches, err := t.Read(ctx, l.tailPage)
	if lost := new(sharedlog.LostError); errors.As(err, &lost) {
		err = l.lost(lost.Cause)
	}
	if err != nil || len(batches) == 0 {
		return nil, err
	}
	l.learn(sharedlog.PlaceOf(&batches[len(batches)-1]), true)
	return batches, nil
}

// tailPage reads the next records for t.
func (l *Log) tailPage(ctx context.Context, t *sharedlog.Tail) (p *sharedlog.Page, err error) {
	err = l.try(ctx, func(ctx context.Context, c *sql.Conn) error {
		from, err := first(ctx, c, t)
		if err != nil {
			return err
		}
		p = &sharedlog.Page{}
		var seq *int64
		var r eventlog.Row
		rows, err := c.QueryContext(ctx, selectTail, int64(t.After), from, t.Rows(), int64(eventlog.ReadBytes))
		err = each(rows, err, []any{
			&p.Head, &p.Newest, &p.Epoch, &p.Floor, &p.Previous, &seq, &r.Header, &r.Key, &r.Value, &r.Batch,
		}, func() error {
			if seq != nil {
				r.Seq = *seq
				p.Rows = append(p.Rows, r)
			}
			return nil
		})
		slices.SortFunc(p.Rows, func(a, b eventlog.Row) int { return cmp.Compare(a.Seq, b.Seq) })
		if len(p.Rows) > 0 && p.Rows[0].Seq != from { // the first record is deleted, so the batch is not whole
			p.Rows = nil
		}
		return err
	})
	return p, err
}

// first returns the seq of the first record of t's next page. If there is none, it
// returns a seq that no record has.
func first(ctx context.Context, c *sql.Conn, t *sharedlog.Tail) (seq int64, err error) {
	switch {
	case t.Next > 0:
		return t.Next, nil
	case t.After == t.Past.Given.Position:
		return t.Past.Given.Seq + 1, nil
	}
	err = c.QueryRowContext(ctx, selectFirst, int64(t.After)+1).Scan(&seq)
	if errors.Is(err, sql.ErrNoRows) {
		return math.MaxInt64, nil
	}
	return seq, err
}

// Values implements eventlog.Log.
func (l *Log) Values(ctx context.Context, seqs []int64, _ *eventlog.Loan) ([][]byte, error) {
	return l.values.Read(ctx, seqs)
}

// Records implements eventlog.Log.
func (l *Log) Records(ctx context.Context, seqs []int64) (records []eventlog.Record, rest []int64, err error) {
	if err := l.reader(ctx); err != nil {
		return nil, nil, err
	}
	defer func() { <-l.readers }()
	f := sharedlog.Fetch{Seqs: seqs, Limit: eventlog.ScanBytes, Gaps: true}
	if err := l.fetch(ctx, &f); err != nil {
		return nil, nil, err
	}
	return f.Records, f.Rest(), nil
}

// fetch reads records.
func (l *Log) fetch(ctx context.Context, f *sharedlog.Fetch) error {
	past := l.past()
	var epoch int64
	var previous []byte
	err := l.try(ctx, func(ctx context.Context, c *sql.Conn) error {
		f.Begin()
		var row eventlog.Row
		rows, err := c.QueryContext(ctx, fmt.Sprintf(selectValues, numbers(f.Seqs)), int64(past.Given.Position), int64(f.Limit))
		err = each(rows, err, []any{&row.Seq, &row.Header, &row.Key, &row.Value, &epoch, &previous}, func() error {
			return f.Add(&row, rowOverhead+len(row.Header)+len(row.Key)+len(row.Value))
		})
		if err == nil {
			err = f.End()
		}
		if errors.Is(err, sharedlog.ErrGap) {
			return l.missing(ctx, c, f.Missing())
		}
		return err
	})
	if epoch != 0 { // 0: there were no rows
		// If the log has lost batches, the record may belong to another key.
		if cause := past.Other(previous, epoch); cause != nil {
			return l.lost(cause)
		}
	}
	return err
}

// missing says why record seq was not found.
func (l *Log) missing(ctx context.Context, c *sql.Conn, seq int64) error {
	var floor, newest int64
	var found int
	if err := c.QueryRowContext(ctx, selectMissing, seq).Scan(&floor, &newest, &found); err != nil {
		return err
	}
	return sharedlog.Missing(seq, floor, newest, found > 0)
}
