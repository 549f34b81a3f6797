package sqllog

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/pipeline"
	"github.com/keelson-io/keelson/internal/storage/sqllog/logstate"
	"github.com/keelson-io/keelson/internal/storage/sqllog/pace"
)

// Tail implements eventlog.Log. It returns fewer batches than requested if they have
// several megabytes, or if only the first ones are known to be durable.
func (l *Log) Tail(ctx context.Context, after eventlog.Position, limit int) ([]eventlog.Batch, error) {
	ctx = asCommitter(ctx)
	if err := l.AcquireReader(ctx); err != nil {
		return nil, err
	}
	defer l.ReleaseReader()
	if err := l.settle(ctx); err != nil {
		l.reportJob(ctx, jobs.Write, err) // the store does not call Append until it knows the outcome
		return nil, err
	}
	for {
		batches, r, err := l.readTail(ctx, after, limit)
		if err != nil || len(batches) == 0 {
			return nil, l.unlessHidden(ctx, err)
		}
		if batches, err = l.keepDurable(ctx, batches, r); err != nil {
			return nil, err
		}
		if len(batches) > 0 {
			l.delivered(logstate.PlaceOf(&batches[len(batches)-1]))
			return batches, nil
		}
	}
}

// keepDurable returns the first batches of r that are durable, and waits if there are none. If it returns none, they must be read again.
func (l *Log) keepDurable(ctx context.Context, batches []eventlog.Batch, r reading) ([]eventlog.Batch, error) {
	if durable := r.durablePart(batches); len(durable) > 0 {
		return durable, nil
	}
	if l.Commits.AwaitAnnouncement(ctx, batches[0].Position()) {
		return nil, nil // it may be about another batch at that position
	}
	newest := logstate.PlaceOf(&batches[len(batches)-1])
	err := l.proveDurable(ctx, newest)
	switch {
	case errors.Is(err, pipeline.ErrDropped):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("confirm that batch %d is durable: %w", newest.Position, err)
	case r.pages > 1:
		return nil, nil
	}
	return batches, nil
}

// readTail reads batches that may be provisional.
func (l *Log) readTail(ctx context.Context, after eventlog.Position, limit int) ([]eventlog.Batch, reading, error) {
	r := reading{durable: l.Durable().Position}
	t := Tail{After: max(after, 0), Limit: limit, Past: l.Seen()}
	batches, err := t.Read(ctx, func(ctx context.Context, t *Tail) (*Page, error) {
		p, provisional, err := l.TailPage(ctx, t)
		r.add(p, provisional)
		if err == nil {
			err = l.checkContinuity(ctx, t, p)
		}
		return p, err
	})
	if lost, ok := errors.AsType[*LostError](err); ok {
		err = l.failIfLost(lost.Cause)
	}
	return batches, r, err
}

// reading knows which batches of some pages were durable before the first page was read. Others may have been dropped and replaced
// between two pages.
type reading struct {
	durable eventlog.Position
	pages   int
}

func (r *reading) add(p *Page, provisional bool) {
	if r.pages++; r.pages > 1 || p == nil {
		return
	}
	r.durable = max(r.durable, p.Durable)
	if !provisional {
		r.durable = math.MaxInt64
	}
}

func (r *reading) durablePart(batches []eventlog.Batch) []eventlog.Batch {
	if i := slices.IndexFunc(batches, func(b eventlog.Batch) bool { return b.Position() > r.durable }); i >= 0 {
		return batches[:i]
	}
	return batches
}

// TailPage is Conn.Tail with retries.
func (l *Log) TailPage(ctx context.Context, t *Tail) (p *Page, provisional bool, err error) {
	err = l.try(ctx, func(ctx context.Context, c Conn) (err error) {
		p, provisional, err = l.readUnlocked(ctx, c, t)
		return err
	})
	return p, provisional, err
}

// readUnlocked reads a page that takes about a second at most. With a fixed size, an instance on a thin link
// would time out on the same page forever.
func (l *Log) readUnlocked(ctx context.Context, c Conn, t *Tail) (*Page, bool, error) {
	began := time.Now()
	p, provisional, err := c.Tail(ctx, PageQuery{Tail: t, bytes: l.pace.Now().Down * pace.Budget(time.Second/pace.TransferTime)})
	if p != nil {
		l.pace.Transferred(0, rowBytes(p.Rows), began)
	}
	return p, provisional, err
}

func rowBytes(rows []eventlog.Row) (bytes int64) {
	for i := range rows {
		bytes += RowOverhead + rows[i].Bytes()
	}
	return bytes
}

// PageQuery asks for the next page of a Tail.
type PageQuery struct {
	*Tail
	bytes  pace.Budget
	strict bool // omit the record that exceeds bytes, even if it is the first
}

// ReadPage runs the query for t's next page, which starts at seq from. A read-only server may lack batches that are stored, so
// the result is then errReadOnly, the driver's error.
func ReadPage(ctx context.Context, q Querier, sql string, t PageQuery, from any, errReadOnly error) (
	p *Page, provisional bool, err error,
) {
	var writable bool
	p = &Page{}
	var seq *int64 // NULL in the only row of an empty page
	var r eventlog.Row
	rows, bytes := min(t.Rows(), int(t.bytes/RowOverhead)), min(int64(t.bytes), eventlog.ReadBytes)
	err = q.Each(ctx, sql, []any{int64(t.After), from, rows, t.strict, bytes}, []any{
		&writable, &p.Head, &p.Newest, &p.Epoch, &p.Guard, &p.Floor, &p.Previous, &provisional, &p.Durable,
		&seq, &r.Header, &r.Key, &r.Value, &r.Batch,
	}, func() error {
		if !writable {
			return errReadOnly
		}
		if seq != nil {
			r.Seq = *seq
			p.Rows = append(p.Rows, r)
		}
		return nil
	})
	return p, provisional, err
}

// Values implements eventlog.Log.
func (l *Log) Values(ctx context.Context, seqs []int64, _ *eventlog.Loan) ([][]byte, error) {
	return l.values.Read(ctx, seqs)
}

// Records implements eventlog.Log.
func (l *Log) Records(ctx context.Context, seqs []int64) (records []eventlog.Record, rest []int64, err error) {
	if err := l.AcquireReader(ctx); err != nil {
		return nil, nil, err
	}
	defer l.ReleaseReader()
	f := Fetch{Seqs: seqs, Limit: eventlog.ScanBytes, Gaps: true}
	if err := l.fetch(ctx, &f); err != nil {
		return nil, nil, err
	}
	return f.Records, f.Rest(), nil
}

func (l *Log) fetch(ctx context.Context, f *Fetch) error {
	seen := l.Seen()
	lineage := Lineage{Position: int64(seen.Given.Position)}
	err := l.try(ctx, func(ctx context.Context, c Conn) error {
		f.Begin()
		err := c.Fetch(ctx, f, &lineage)
		if err == nil {
			err = f.End()
		}
		if err == nil && len(f.Records)+len(f.Rest()) < len(f.Seqs) {
			return l.hiddenRecords(ctx, c)
		}
		if !errors.Is(err, ErrGap) {
			return err
		}
		if hidden := l.hiddenRecords(ctx, c); hidden != nil {
			return hidden
		}
		var floor, newest, found int64
		if err := c.QueryRow(ctx, l.SQL.Missing, c.List(f.Missing())...).Scan(&floor, &newest, &found); err != nil {
			return err
		}
		return Missing(f.Missing(), floor, newest, found > 0)
	})
	l.noteRead(ctx, err)
	if lineage.Epoch != 0 { // 0: there were no rows
		// If the log has lost batches, a record may belong to another key.
		if lost := l.failIfLost(seen.Other(lineage.Batch, lineage.Epoch)); lost != nil {
			return lost
		}
	}
	return err
}

// noteRead keeps and logs the error of a read of values. Clients only see Unavailable, and
// health checks read no values.
func (l *Log) noteRead(ctx context.Context, err error) {
	if err == nil {
		// Other errors may concern only some values, so this read does not disprove them.
		if last := l.failedRead.Load(); last != nil && errors.Is(last.err, l.ErrUnavailable) {
			l.failedRead.CompareAndSwap(last, nil)
		}
		return
	}
	if ctx.Err() != nil || IsFinal(err) { // the store handles these
		return
	}
	const failed = "cannot read values from the database"
	now := time.Now()
	if l.Monitor.isNew(failed, now) {
		l.Logger.WithError(err).Warn(failed)
	}
	if _, ok := l.Answers(); ok { // an outage is reported as such
		l.failedRead.Store(&failedAttempt{err, now})
	}
}
