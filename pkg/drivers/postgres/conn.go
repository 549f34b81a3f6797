package postgres

import (
	"cmp"
	"context"
	"database/sql"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/sqllog"
	"github.com/keelson-io/keelson/internal/storage/sqllog/heartbeat"
)

// try runs fn with a connection until it succeeds, fails permanently, or times out.
func (l *Log) try(ctx context.Context, fn func(context.Context, *pgx.Conn) error) error {
	return l.core.Retry(ctx, l.core.Timeout, func(ctx context.Context) error {
		return l.with(ctx, func(c *pgx.Conn) error { return fn(ctx, c) })
	})
}

// with runs fn with a connection of the pool. fn must end the transactions that it begins.
func (l *Log) with(ctx context.Context, fn func(*pgx.Conn) error) error {
	connected := false
	err := l.pool.with(ctx, func(c *pgx.Conn) error {
		connected = true
		err := fn(c)
		l.noteIfDropped(ctx, c)
		if isCode(err, codeStatementName) || isCode(err, codeStatementExists) {
			l.set.proxied.Store(true)
		}
		if err != nil || sessionOf(c).flush != nil {
			return err
		}
		return checkIdle(c)
	})
	if !connected {
		return cmp.Or(l.Check(), err)
	}
	return err
}

// disconnect closes a connection that has nothing to commit.
func disconnect(c *pgx.Conn) {
	ctx, cancel := context.WithTimeout(context.Background(), pingTimeout)
	defer cancel()
	_ = c.Close(ctx)
}

// pool implements sqllog.Pool.
type pool struct{ l *Log }

func (p pool) With(ctx context.Context, fn func(sqllog.Conn) error) error {
	return p.l.with(ctx, func(c *pgx.Conn) error { return fn(conn{c, p.l}) })
}

func (p pool) OpenSnapshot(ctx context.Context, access sqllog.Access) (sqllog.Querier, func(), error) {
	pooled, err := p.l.pool.Acquire(ctx)
	if err != nil {
		return nil, nil, err
	}
	c := pooled.Hijack()
	if err = p.l.beginSnapshot(ctx, c, access); err != nil {
		disconnect(c)
		return nil, nil, err
	}
	return conn{c, p.l}, func() { disconnect(c) }, nil
}

func (p pool) HoldCompaction(ctx context.Context, fn func(eventlog.Position) error) error {
	return p.With(ctx, func(c sqllog.Conn) error {
		return c.Transaction(ctx, func() error {
			if err := c.Exec(ctx, setPatience(heartbeat.Limit())); err != nil {
				return err
			}
			var head eventlog.Position
			if err := c.QueryRow(ctx, lockKept).Scan(&head, nil); err != nil {
				return err
			}
			if p.l.flushes { // a server deletes only what it has shown
				if err := sqllog.Peek(ctx, c, selectFence, pendingLock(p.l.set.schema)).Scan(&head); err != nil {
					return err
				}
			}
			return sqllog.WhileAlive(ctx, c, func() error { return fn(head) })
		})
	})
}

func (p pool) RequestReports() {
	if p.l.notifies {
		_ = p.l.sendNotification(reportRequest)
	}
}

func (p pool) Reset() {
	if p.l.pool != nil { // else there is no connection yet
		p.l.pool.Reset()
	}
}

func (p pool) Close() { p.l.pool.Close() }

// conn implements sqllog.Conn.
type conn struct {
	pg *pgx.Conn
	l  *Log
}

func (c conn) Exec(ctx context.Context, query string, args ...any) error {
	if c.needsBatch(query, args) {
		return c.sendOne(ctx, query, args, func(pgx.Rows) error { return nil })
	}
	_, err := c.pg.Exec(ctx, c.l.qualify(query), args...)
	return err
}

func (c conn) QueryRow(ctx context.Context, query string, args ...any) sqllog.Row {
	if !c.needsBatch(query, args) {
		return c.pg.QueryRow(ctx, c.l.qualify(query), args...)
	}
	return sqllog.RowFunc(func(dest ...any) error {
		return c.sendOne(ctx, query, args, func(rows pgx.Rows) error {
			if !rows.Next() {
				return pgx.ErrNoRows
			}
			return rows.Scan(dest...)
		})
	})
}

func (c conn) Each(ctx context.Context, query string, args, dest []any, fn func() error) error {
	for i := range dest {
		if raw, ok := dest[i].(*sql.RawBytes); ok {
			dest[i] = (*pgtype.DriverBytes)(raw)
		}
	}
	read := func(rows pgx.Rows) error {
		_, err := pgx.ForEachRow(rows, dest, fn)
		return err
	}
	if c.needsBatch(query, args) {
		return c.sendOne(ctx, query, args, read)
	}
	rows, err := c.pg.Query(ctx, c.l.qualify(query), args...)
	if err != nil {
		return err
	}
	return read(rows)
}

func (c conn) Serial() int64 { return sessionOf(c.pg).check.Serial() }

func (conn) List(numbers ...int64) []any { return []any{numbers} }

func (c conn) Transaction(ctx context.Context, fn func() error) error {
	return pgx.BeginTxFunc(ctx, c.pg, writeTx(), func(pgx.Tx) error { return fn() })
}
