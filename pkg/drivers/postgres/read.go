package postgres

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"

	"github.com/keelson-io/keelson/pkg/drivers/sharedlog"
	"github.com/keelson-io/keelson/pkg/eventlog"
)

const (
	// selectTail returns a page of records: at most $3 records, and no more once they
	// have $4 bytes. It begins with seq $2, or with the first record of position $1 + 1
	// if $2 is NULL. There is at least one row, with the state of the log and, if it
	// still exists, the id of batch $1.
	selectTail = `SELECT h.position, h.seq, h.epoch, k.floor,
			(SELECT batch FROM keelson.log WHERE position = $1 AND batch IS NOT NULL),
			(SELECT ` + replicated + `), r.seq, r.header, r.key, r.value, r.batch
		FROM keelson.head h CROSS JOIN keelson.kept k LEFT JOIN (
			SELECT p.*, sum(coalesce(octet_length(p.value), 0)) OVER (ORDER BY p.seq) - coalesce(octet_length(p.value), 0) AS before
			FROM (
				SELECT seq, header, key, value, batch FROM keelson.log
				WHERE seq >= coalesce($2, (SELECT seq FROM keelson.log WHERE position = $1 + 1 AND batch IS NOT NULL))
				ORDER BY seq LIMIT $3
			) p
		) r ON r.before < $4
		WHERE h.id = 1 AND k.id = 1
		ORDER BY r.seq`

	// selectValues returns records in order, and no more once they have $2 bytes. Each
	// row also tells whether the log is still the same one: it has the epoch and, if it
	// still exists, the id of batch $3.
	selectValues = `SELECT r.seq, r.header, r.key, r.value, h.epoch,
			(SELECT batch FROM keelson.log WHERE position = $3 AND batch IS NOT NULL)
		FROM (
			SELECT seq, header, key, value,
				sum(coalesce(octet_length(value), 0)) OVER (ORDER BY seq) - coalesce(octet_length(value), 0) AS before
			FROM keelson.log WHERE seq = ANY($1)
		) r CROSS JOIN keelson.head h
		WHERE r.before < $2 AND h.id = 1
		ORDER BY r.seq`

	selectMissing = `SELECT k.floor, h.seq, (SELECT count(*) FROM keelson.log WHERE seq = ANY($1))
		FROM keelson.head h CROSS JOIN keelson.kept k WHERE h.id = 1 AND k.id = 1`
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
	waits := false // some commits wait for a standby
	t := sharedlog.Tail{After: max(after, 0), Limit: limit, Past: l.past()}
	batches, err := t.Read(ctx, func(ctx context.Context, t *sharedlog.Tail) (*sharedlog.Page, error) {
		p, err := l.tailPage(ctx, t)
		if err != nil {
			return nil, err
		}
		waits = p.waits
		return &p.Page, nil
	})
	if lost := new(sharedlog.LostError); errors.As(err, &lost) {
		err = l.lost(lost.Cause)
	}
	if err != nil || len(batches) == 0 {
		return nil, err
	}
	newest := sharedlog.PlaceOf(&batches[len(batches)-1])
	if waits {
		if err := l.waitDurable(ctx, newest); err != nil {
			return nil, err
		}
	}
	l.learn(newest, true)
	return batches, nil
}

// page is a result of selectTail.
type page struct {
	sharedlog.Page
	waits bool // commits wait for a standby
}

// tailPage reads the next records for t.
func (l *Log) tailPage(ctx context.Context, t *sharedlog.Tail) (p *page, err error) {
	var from *int64
	if t.Next > 0 {
		from = &t.Next
	}
	err = l.try(ctx, func(ctx context.Context, c *pgx.Conn) error {
		p = &page{}
		rows, err := c.Query(ctx, l.sql.tail, int64(t.After), from, t.Rows(), int64(eventlog.ReadBytes))
		if err != nil {
			return err
		}
		var seq *int64
		var r eventlog.Row
		_, err = pgx.ForEachRow(rows, []any{
			&p.Head, &p.Newest, &p.Epoch, &p.Floor, &p.Previous, &p.waits, &seq, &r.Header, &r.Key, &r.Value, &r.Batch,
		}, func() error {
			if seq != nil {
				r.Seq = *seq
				p.Rows = append(p.Rows, r)
			}
			return nil
		})
		return err
	})
	return p, err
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
	err := l.try(ctx, func(ctx context.Context, c *pgx.Conn) error {
		f.Begin()
		rows, err := c.Query(ctx, l.sql.values, f.Seqs, int64(f.Limit), int64(past.Given.Position))
		if err != nil {
			return err
		}
		var row eventlog.Row
		_, err = pgx.ForEachRow(rows, []any{&row.Seq, &row.Header, &row.Key, &row.Value, &epoch, &previous}, func() error {
			return f.Add(&row, len(row.Value))
		})
		if err == nil {
			err = f.End()
		}
		if errors.Is(err, sharedlog.ErrGap) {
			return l.missing(ctx, f.Missing())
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
func (l *Log) missing(ctx context.Context, seq int64) error {
	var floor, newest int64
	var found int
	err := l.try(ctx, func(ctx context.Context, c *pgx.Conn) error {
		return c.QueryRow(ctx, l.sql.missing, []int64{seq}).Scan(&floor, &newest, &found)
	})
	if err != nil {
		return err
	}
	return sharedlog.Missing(seq, floor, newest, found > 0)
}
