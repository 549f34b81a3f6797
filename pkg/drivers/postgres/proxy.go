package postgres

import (
	"context"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// Behind a pooler, each round trip outside a transaction may reach another session of the
// server. So a statement is parsed and executed in the same round trip. It is then also planned
// each time, for the log's current size, and needs none of the planner settings of session.go.
//
// Only the pool's direct connections keep prepared statements. A proxy reveals itself by making
// up process IDs, or at the latest by losing a statement. That is harmless, because pgx names a
// statement after its text: the server refuses it, and the call is retried.

// avoidSessionState replaces a query mode that parses and executes in separate round trips.
func avoidSessionState(c *pgx.ConnConfig) {
	if c.DefaultQueryExecMode != pgx.QueryExecModeCacheStatement && c.DefaultQueryExecMode != pgx.QueryExecModeDescribeExec {
		return
	}
	c.DefaultQueryExecMode = pgx.QueryExecModeCacheDescribe // unlike exec, it transfers values in binary
	if c.DescriptionCacheCapacity <= 0 {
		c.DefaultQueryExecMode = pgx.QueryExecModeExec
	}
}

// beforePoolConnect is beforeConnect for the pool, whose connections may prepare statements.
func (s *settings) beforePoolConnect(ctx context.Context, c *pgx.ConnConfig) error {
	// A pooler may assign a session on which another client has left a LISTEN. pgx would keep
	// its notifications forever.
	c.OnNotification = func(*pgconn.PgConn, *pgconn.Notification) {}
	prepares := c.DefaultQueryExecMode == pgx.QueryExecModeCacheStatement
	err := s.beforeConnect(ctx, c)
	if prepares && !s.proxied.Load() {
		c.DefaultQueryExecMode = pgx.QueryExecModeCacheStatement
	}
	return err
}

// sharesSessions reports whether a pooler has lent c's session to another client, or given c
// another session. It can miss a pooler, but never reports one wrongly.
func (l *Log) sharesSessions(ctx context.Context, c *pgx.Conn) (bool, error) {
	const selectPID, attempts = "SELECT pg_backend_pid()", 3
	var first, other, again int64
	err := c.QueryRow(ctx, selectPID).Scan(&first)
	for i := 0; i < attempts && err == nil; i++ {
		if err = l.with(ctx, func(c *pgx.Conn) error { return c.QueryRow(ctx, selectPID).Scan(&other) }); err == nil {
			err = c.QueryRow(ctx, selectPID).Scan(&again)
		}
		if err == nil && (other == first || again != first) {
			return true, nil
		}
	}
	return false, err
}
