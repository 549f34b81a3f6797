package sqllog

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// Row-level security makes rows look deleted. With row_security=off PostgreSQL would raise an
// error instead, but also for a policy that shows all rows, and a pooler would not keep the
// setting. So the cause is looked up whenever rows seem to be missing.

// hiddenRows returns an error if rows that seem to be missing may only be hidden. It is no
// reason to refuse data that looks complete, since a policy may show all rows.
func (l *Log) hiddenRows(ctx context.Context, q Querier) error {
	var table string
	if l.SQL.Hidden != "" && q.QueryRow(ctx, l.SQL.Hidden).Scan(&table) == nil && table != "" {
		return fmt.Errorf("cannot read all rows: row-level security applies to the table %s for this role: disable it on all of keelson's tables", table)
	}
	return nil
}

// hiddenRecords is hiddenRows for reads in which gaps are normal. It counts the records, and
// returns an ErrUnavailable.
func (l *Log) hiddenRecords(ctx context.Context, q Querier) error {
	hidden := l.hiddenRows(ctx, q)
	if hidden == nil {
		return nil
	}
	var complete bool
	if q.QueryRow(ctx, l.SQL.Complete).Scan(&complete) == nil && complete {
		return nil
	}
	return l.Unavailable(hidden)
}

// unlessHidden returns err, unless it is about missing rows that may only be hidden.
func (l *Log) unlessHidden(ctx context.Context, err error) error {
	missing := errors.Is(err, eventlog.ErrCorrupt) || errors.Is(err, eventlog.ErrCompacted) || errors.Is(err, sql.ErrNoRows)
	if !missing || l.SQL.Hidden == "" {
		return err
	}
	if hidden := l.try(ctx, func(ctx context.Context, c Conn) error { return l.hiddenRecords(ctx, c) }); hidden != nil {
		return hidden
	}
	return err
}
