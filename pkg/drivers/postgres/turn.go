package postgres

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/keelson-io/keelson/internal/storage/sqllog"
	"github.com/keelson-io/keelson/pkg/drivers/sharedlog"
)

const (
	// The tail must be read after the wait, hence the isolation level.
	beginTurn = "BEGIN ISOLATION LEVEL READ COMMITTED"

	// queueForTurn takes an advisory lock, which is granted in order of arrival. The waiters for
	// a row race each other whenever it is updated.
	queueForTurn = "SELECT set_config('idle_in_transaction_session_timeout', $1, true), pg_advisory_xact_lock($2)"

	// markSlowTurn asks the other instances for patience: see endDeadSessions.
	markSlowTurn = "SELECT pg_advisory_xact_lock_shared($1)"

	// holdHead stops the appends of instances that have not queued.
	holdHead = "SELECT 1 FROM keelson.head WHERE id = 1 FOR NO KEY UPDATE"
)

func turnLock(schema string) int64 { return advisoryLock("keelson/turn/" + schema) }

func slowTurnLock(schema string) int64 { return advisoryLock("keelson/slow-turn/" + schema) }

func (c conn) BeginTurn(ctx context.Context, t *sharedlog.Tail, silence time.Duration) (*sharedlog.Page, bool, error) {
	var batch pgx.Batch
	batch.Queue(beginTurn)
	if silence > sqllog.TurnSilence {
		batch.Queue(c.l.qualify(markSlowTurn), slowTurnLock(c.l.set.schema))
	}
	batch.Queue(c.l.qualify(queueForTurn), strconv.FormatInt(silence.Milliseconds(), 10), turnLock(c.l.set.schema))
	batch.Queue(c.l.qualify(holdHead))
	return sqllog.ReadPage(ctx, pipelined{c, &batch}, selectTail, t, (*int64)(nil))
}

// pipelined sends a query in the same round trip as the statements of a batch, after them.
type pipelined struct {
	conn
	batch *pgx.Batch
}

func (p pipelined) Each(ctx context.Context, query string, args, dest []any, fn func() error) error {
	p.batch.Queue(p.l.qualify(query), args...).Query(func(rows pgx.Rows) error {
		_, err := pgx.ForEachRow(rows, dest, fn)
		return err
	})
	return p.pg.SendBatch(ctx, p.batch).Close()
}

// AbortTurn may fail: the pool closes a connection that is in a transaction.
func (c conn) AbortTurn(ctx context.Context) {
	if checkIdle(c.pg) != nil {
		_, _ = c.pg.Exec(ctx, "ROLLBACK")
	}
}

// queryRowAndCommit is QueryRow and COMMIT in one round trip.
func (c conn) queryRowAndCommit(ctx context.Context, query string, args ...any) sqllog.Row {
	return sqllog.RowFunc(func(dest ...any) error {
		var batch pgx.Batch
		batch.Queue(c.l.qualify(query), args...).QueryRow(func(row pgx.Row) error { return row.Scan(dest...) })
		return c.sendAndCommit(ctx, &batch)
	})
}

// sendAndCommit sends batch and COMMIT in one round trip.
func (c conn) sendAndCommit(ctx context.Context, batch *pgx.Batch) error {
	committed := false
	batch.Queue(c.l.qualify("COMMIT")).Exec(func(tag pgconn.CommandTag) error {
		if committed = tag.String() == "COMMIT"; !committed {
			return fmt.Errorf("the database answered COMMIT with %s", tag)
		}
		return nil
	})
	err := c.pg.SendBatch(ctx, batch).Close()
	if err != nil && committed {
		return errors.New(err.Error()) // it must not pass for proof that nothing was committed
	}
	return err
}
