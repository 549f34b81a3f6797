package mysql

import (
	"cmp"
	"context"
	"database/sql"
	"database/sql/driver"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/sqllog"
	"github.com/keelson-io/keelson/internal/storage/sqllog/heartbeat"
)

const codeBinlogCache = 1197 // max_binlog_cache_size is exceeded

// try runs fn with a connection until it succeeds, fails permanently, or times out.
func (l *Log) try(ctx context.Context, fn func(context.Context, *sql.Conn) error) error {
	return l.core.Retry(ctx, l.core.Timeout, func(ctx context.Context) error {
		return l.withOf(ctx, l.pool, func(c *sql.Conn) error { return fn(ctx, c) })
	})
}

// withOf runs fn with a connection of db.
func (l *Log) withOf(ctx context.Context, db *sql.DB, fn func(*sql.Conn) error) error {
	c, err := db.Conn(ctx)
	if err != nil {
		return cmp.Or(l.Check(), err)
	}
	defer c.Close()
	// Only a new session sees a GRANT on the database, or a higher max_binlog_cache_size.
	if err = fn(c); isCode(err, codeTableDenied) || isCode(err, codeBinlogCache) {
		_ = c.Raw(func(any) error { return driver.ErrBadConn })
	}
	return err
}

// beginSnapshot begins a transaction that sees one state of the database. Closing
// the connection ends it.
func (l *Log) beginSnapshot(ctx context.Context, access sqllog.Access) (conn, error) {
	return l.begin(ctx, setWaitTimeout(heartbeat.ReaderLimit()),
		"SET TRANSACTION ISOLATION LEVEL REPEATABLE READ", "START TRANSACTION WITH CONSISTENT SNAPSHOT, "+string(access))
}

// begin opens a connection outside the pool and runs statements on it.
func (l *Log) begin(ctx context.Context, statements ...string) (conn, error) {
	my, err := l.unpooled.Conn(ctx)
	if err != nil {
		return conn{}, cmp.Or(l.Check(), err)
	}
	c := conn{my, l}
	if err = c.execAll(ctx, statements...); err != nil {
		c.close()
	}
	return c, err
}

// pool implements sqllog.Pool.
type pool struct{ l *Log }

func (p pool) With(ctx context.Context, fn func(sqllog.Conn) error) error {
	return p.l.withOf(ctx, p.l.pool, func(c *sql.Conn) error { return fn(conn{c, p.l}) })
}

func (p pool) OpenSnapshot(ctx context.Context, access sqllog.Access) (sqllog.Querier, func(), error) {
	c, err := p.l.beginSnapshot(ctx, access)
	return c, c.close, err
}

func (p pool) HoldCompaction(ctx context.Context, fn func(eventlog.Position) error) error {
	return p.l.withOf(ctx, p.l.unpooled, func(my *sql.Conn) error {
		c := conn{my, p.l}
		return c.Transaction(ctx, func() error {
			if err := c.Exec(ctx, holdKept); err != nil {
				return err
			}
			h, err := c.Head(ctx)
			if err != nil {
				return err
			}
			return sqllog.WhileAlive(ctx, c, func() error { return fn(h.Position) })
		})
	})
}

func (pool) RequestReports() {}

func (p pool) Reset() {
	p.l.pool.SetMaxIdleConns(-1)
	p.l.pool.SetMaxIdleConns(p.l.set.conns)
}

func (p pool) Close() {
	_ = p.l.pool.Close() // errors of closing connections do not matter
	_ = p.l.unpooled.Close()
}

// conn implements sqllog.Conn.
type conn struct {
	my *sql.Conn
	l  *Log
}

// close releases a connection that has nothing to commit.
func (c conn) close() { _ = c.my.Close() }

func (c conn) Exec(ctx context.Context, query string, args ...any) error {
	_, err := c.my.ExecContext(ctx, query, args...)
	return err
}

func (c conn) execAll(ctx context.Context, statements ...string) error {
	for _, statement := range statements {
		if err := c.Exec(ctx, statement); err != nil {
			return err
		}
	}
	return nil
}

func (c conn) QueryRow(ctx context.Context, query string, args ...any) sqllog.Row {
	return c.my.QueryRowContext(ctx, query, args...)
}

func (c conn) Each(ctx context.Context, query string, args, dest []any, fn func() error) error {
	rows, err := c.my.QueryContext(ctx, query, args...)
	if err != nil {
		return err
	}
	defer rows.Close()
	for rows.Next() {
		if err := rows.Scan(dest...); err != nil {
			return err
		}
		if err := fn(); err != nil {
			return err
		}
	}
	return rows.Err()
}

func (c conn) Serial() (serial int64) {
	_ = c.my.Raw(func(raw any) error { // on a closed connection, the next statement fails
		serial = raw.(*preparedConn).check.Serial()
		return nil
	})
	return serial
}

func (conn) List(numbers ...int64) []any {
	args := make([]any, len(numbers))
	for i, n := range numbers {
		args[i] = n
	}
	return args
}

func (c conn) Transaction(ctx context.Context, fn func() error) error {
	if err := c.Exec(ctx, "START TRANSACTION"); err != nil {
		return err
	}
	err := fn()
	if err == nil {
		err = c.Exec(ctx, "COMMIT")
	}
	if err != nil {
		c.rollback(ctx)
	}
	return err
}

func (c conn) rollback(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), sqllog.PingTimeout)
	defer cancel()
	if c.Exec(ctx, "ROLLBACK") != nil {
		// Discard the connection: the server then rolls back.
		_ = c.my.Raw(func(any) error { return driver.ErrBadConn })
	}
}
