package postgres

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/keelson-io/keelson/internal/storage/sqllog"
	"github.com/keelson-io/keelson/internal/storage/sqllog/pace"
)

const (
	// The tail must be read after the wait, hence the isolation level.
	beginTurn = "BEGIN ISOLATION LEVEL READ COMMITTED"

	// queueForTurn takes an advisory lock, which is granted in order of arrival. The waiters for
	// a row race each other whenever it is updated.
	queueForTurn = "SELECT set_config('idle_in_transaction_session_timeout', $1, true), pg_advisory_xact_lock($2)"

	// stageValues keeps values until the end of the transaction, so it works through poolers.
	stageValues = "SELECT set_config('keelson_turn.staged', $1::bytea[]::text, true) IS NULL"

	// The times of a sqllog.Hold. A row that had to wait for an update is evaluated again.
	lockedAt   = "(extract(epoch FROM clock_timestamp()) * 1000000)::bigint"
	receivedAt = "(extract(epoch FROM statement_timestamp()) * 1000000)::bigint"

	// holdHead stops the appends of instances that have not queued.
	holdHead = "SELECT " + lockedAt + " FROM keelson.head WHERE id = 1 FOR NO KEY UPDATE"
)

func turnLock(schema string) int64 { return advisoryLock("keelson/turn/" + schema) }

// scanIfAny tolerates a missing head, which later statements explain.
func scanIfAny(dest ...any) func(pgx.Rows) error {
	return func(rows pgx.Rows) error {
		_, err := pgx.ForEachRow(rows, dest, func() error { return nil })
		return err
	}
}

func (c conn) Exclusively(ctx context.Context, fn func() error) error {
	begin := pgx.TxOptions{BeginQuery: beginTurn + "; " + limitSilence(sqllog.MaxSilence)}
	return pgx.BeginTxFunc(ctx, c.pg, begin, func(pgx.Tx) error { return fn() })
}

func (c conn) Stage(ctx context.Context, h *pace.Hold, values [][]byte) error {
	if len(values) == 0 {
		return nil
	}
	if _, err := c.pg.Exec(ctx, writeTx().BeginQuery); err != nil {
		return err
	}
	h.Staged = len(values)
	return c.Exec(ctx, stageValues, values)
}

func (c conn) BeginTurn(ctx context.Context, h *pace.Hold, t sqllog.PageQuery) (*sqllog.Page, bool, error) {
	var steps []step
	if h.Staged == 0 {
		steps = append(steps, step{sql: beginTurn})
	}
	steps = append(steps,
		step{c.l.qualify(queueForTurn), []any{strconv.FormatInt(h.Silence.Milliseconds(), 10), turnLock(c.l.set.schema)}, nil},
		step{c.l.qualify(holdHead), nil, scanIfAny(&h.Locked)})
	return c.readPage(ctx, pipelined{c, steps}, t, nil)
}

// pipelined sends a query in the same round trip as some steps, after them.
type pipelined struct {
	conn
	steps []step
}

func (p pipelined) Each(ctx context.Context, query string, args, dest []any, fn func() error) error {
	return p.send(ctx, append(p.steps, step{p.l.qualify(query), args, func(rows pgx.Rows) error {
		_, err := pgx.ForEachRow(rows, dest, fn)
		return err
	}})...)
}

// AbortTurn may fail: the pool closes a connection that is in a transaction.
func (c conn) AbortTurn(ctx context.Context, h *pace.Hold) {
	if checkIdle(c.pg) == nil {
		return
	}
	results, err := c.pg.PgConn().Exec(ctx, "ROLLBACK; SELECT "+receivedAt).ReadAll()
	if err == nil && len(results) == 2 && len(results[1].Rows) == 1 {
		h.Done, _ = strconv.ParseInt(string(results[1].Rows[0][0]), 10, 64) // 0 means unknown
	}
}

// queryRowAndCommit is QueryRow and COMMIT in one round trip, for the statement of a.
func (c conn) queryRowAndCommit(ctx context.Context, a *sqllog.Append, query string, args ...any) sqllog.Row {
	query = c.l.qualify(query)
	if a.Hold != nil && a.Hold.Large { // endDeadSessions gives an append without the mark heartbeat.Limit
		query = strings.TrimPrefix(query, ownMark)
	}
	return sqllog.RowFunc(func(dest ...any) error {
		var steps []step
		if a.Hold == nil {
			steps = append(steps, step{sql: beginTurn})
		}
		return c.sendAndCommit(ctx, a, append(steps, step{query, args, scanOne(dest...)})...)
	})
}

// sendAndCommit sends steps, which append a, and COMMIT in one round trip.
func (c conn) sendAndCommit(ctx context.Context, a *sqllog.Append, steps ...step) error {
	committed := false
	commit := step{sql: c.l.qualify("COMMIT"), read: func(rows pgx.Rows) error {
		rows.Close()
		if committed = rows.CommandTag().String() == "COMMIT"; committed || rows.Err() != nil {
			return rows.Err()
		}
		return fmt.Errorf("the database answered COMMIT with %s", rows.CommandTag())
	}}
	var err error
	if a.Early {
		err = c.sendAndFlush(ctx, append(steps, step{sql: c.l.qualify(skipWait)}, commit), a)
	} else {
		err = c.send(ctx, append(steps, commit)...)
	}
	if err != nil && committed {
		return errors.New(err.Error()) // it must not pass for proof that nothing was committed
	}
	return err
}
