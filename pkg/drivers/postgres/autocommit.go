package postgres

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
)

// errLeftOpen is not final, so the outcome of an append is unknown: the pooler decides it.
var errLeftOpen = errors.New("a connection pooler opens transactions and does not commit them: " + pgpoolAdvice)

var errLostInTransaction = errors.New("the connection timed out or broke during a transaction")

const pgpoolAdvice = "connect directly, or set Pgpool's backend_clustering_mode=streaming_replication"

// checkIdle fails if c is in a transaction. Most of keelson's writes are single statements,
// whose success proves a commit only outside of one.
func checkIdle(c *pgx.Conn) error {
	switch {
	case c.PgConn().TxStatus() == 'I':
		return nil
	case c.IsClosed(): // the status is that of its last answer
		return errLostInTransaction
	}
	return errLeftOpen
}

// checkAutocommit refuses a new connection through Pgpool in raw mode, which sends BEGIN when
// it parses a write. The statement is not executed.
func (s *settings) checkAutocommit(ctx context.Context, c *pgx.Conn) error {
	if s.selector.Replicas { // the caller only reads
		return nil
	}
	if _, err := c.PgConn().Prepare(ctx, "", "SELECT 1 FOR UPDATE", nil); err != nil {
		return fmt.Errorf("set up the session: %w", err)
	}
	err := checkIdle(c)
	if err == nil || s.opened.Load() { // not final: requests fail until it is corrected, and the log survives
		return err
	}
	return fmt.Errorf("%w: %w", ErrNotDurable, err)
}
