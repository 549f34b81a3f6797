package sqllog

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/sqllog/logstate"
)

const (
	loadRows = 10_000 // per page

	// pageTimeout limits the start and each page of Load or Scan. It is generous, since a
	// database that has just started reads from disk.
	pageTimeout = time.Minute

	noName = "the table name (keelson_name on MySQL) is empty, as after an interrupted restore"
)

// Load implements eventlog.Log. It does not read values. All records come from one state of
// the database, whatever is appended or deleted meanwhile. After a pipeline.ErrDropped, it may be called again.
func (l *Log) Load(ctx context.Context, fn func(*eventlog.Record) error) (eventlog.Head, error) {
	if err := l.Ready(ctx); err != nil {
		return eventlog.Head{}, err
	}
	tablesID, err := l.queryTablesID(ctx)
	if err == nil && l.previous != nil {
		err = l.relistIfLost(ctx, *l.previous, tablesID != l.tablesID)
	}
	if err != nil {
		return eventlog.Head{}, fmt.Errorf("load %s: %w", l.Database, l.unlessHidden(ctx, err))
	}
	l.tablesID = tablesID
	// Report before the snapshot: from then on no instance deletes later records.
	if err := l.Report(ctx, false); err != nil {
		return eventlog.Head{}, err
	}
	var ld loader
	if err := l.loadSnapshot(ctx, &ld, fn); err != nil {
		return eventlog.Head{}, fmt.Errorf("load %s: %w", l.Database, err)
	}
	if ld.head.Guard&Retired != 0 {
		l.leave(ctx) // else an export would take this instance for a running one
		return eventlog.Head{}, l.Fail(errRetired)
	}
	if ld.Head.Position == 0 {
		l.warnOfKine(ctx)
	}
	l.observeHead(ld.head)
	l.delivered(ld.Head)
	if err := l.proveDurable(ctx, ld.Head); err != nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.seen = logstate.Past{}
		return eventlog.Head{}, err
	}
	l.mu.Lock()
	l.seen.Epoch = ld.head.Epoch
	l.mu.Unlock()
	l.presence.report() // a long load is no absence
	l.presence.confirm()
	l.Spawn(func() { jobs.Do(jobs.Progress, func() { l.reportLoop(periodic(context.WithoutCancel(ctx))) }) })
	l.Background(func(ctx context.Context) { jobs.Do(jobs.Steps, func() { l.stepLoop(periodic(ctx)) }) })
	return ld.Result(), nil
}

// loadSnapshot reads the records and the name from one snapshot. That needs a connection of its
// own, whose login a gateway may refuse for a while.
func (l *Log) loadSnapshot(ctx context.Context, ld *loader, fn func(*eventlog.Record) error) error {
	var q Querier
	var end func()
	err := l.Retry(ctx, pageTimeout, func(ctx context.Context) (err error) {
		q, end, err = l.openSnapshot(ctx, ReadWrite)
		return err
	})
	if err != nil {
		return err
	}
	defer end()
	if err = l.load(ctx, q, ld, fn); err == nil {
		err = q.QueryRow(ctx, l.SQL.Name).Scan(&l.loadedName)
		if errors.Is(err, sql.ErrNoRows) {
			err = fmt.Errorf("%w: %s", eventlog.ErrCorrupt, noName)
		}
	}
	if err != nil {
		return l.Errors.Wrap(cmp.Or(l.hiddenRows(ctx, q), err))
	}
	if err := l.checkClusterID(ctx, q); err != nil {
		return l.Errors.Wrap(err)
	}
	l.commitLoad(ctx, q)
	return nil
}

// warnOfKine is for an empty log: a user who has kept kine's URL expects kine's data.
func (l *Log) warnOfKine(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, l.Timeout)
	defer cancel()
	if l.Pool.With(ctx, func(c Conn) error { return c.QueryRow(ctx, "SELECT 1 FROM kine LIMIT 1").Scan(new(int)) }) == nil {
		l.Logger.Warn(emptyBesideKine)
	}
}

// scanCounters reads the head and what compaction has deleted.
func scanCounters(row Row) (c logstate.Counters, err error) {
	err = row.Scan(&c.Position, &c.Seq, &c.Revision, &c.Batch, &c.Epoch, &c.Guard, &c.Appended, &c.Floor, &c.Deleted, &c.Freed)
	return c, explainNoHead(err)
}

// loader is the state of one Load.
type loader struct {
	Loader
	head Head
}

func (l *Log) load(ctx context.Context, q Querier, ld *loader, fn func(*eventlog.Record) error) error {
	c, err := scanCounters(q.QueryRow(ctx, l.SQL.Counters))
	if err != nil {
		return err
	}
	ld.Head = logstate.Place{Position: eventlog.Position(c.Position), Seq: c.Seq, Revision: c.Revision}
	copy(ld.Head.ID[:], c.Batch)
	ld.head = Head{Place: ld.Head, Epoch: c.Epoch, Guard: c.Guard, Appended: c.Appended, Freed: c.Freed}
	ld.Floor, ld.Deleted = c.Floor, c.Deleted
	var row eventlog.Row
	for rows := loadRows; rows == loadRows; {
		rows = 0
		page, cancel := context.WithTimeout(ctx, pageTimeout)
		err := q.Each(page, l.SQL.Load, []any{ld.Last(), loadRows}, []any{&row.Seq, &row.Header, &row.Key}, func() error {
			rows++
			r, err := ld.Row(row.Seq, row.Header, row.Key)
			if err != nil {
				return err
			}
			return fn(r)
		})
		cancel()
		if err != nil {
			return err
		}
	}
	return ld.Finish()
}
