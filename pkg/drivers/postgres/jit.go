package postgres

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
)

// The planner may think a statement so expensive that it compiles it (JIT), which takes longer than any statement
// runs. A direct connection turns JIT off for its session. Behind a pooler, send turns it off for the transaction, in
// the same round trip as the statement.

const turnOffJIT = ownMark + "SELECT set_config('jit', 'off', true) WHERE current_setting('jit', true) = 'on'"

// isPlanned reports whether query is one statement that has a plan. Others may have to be the first of their
// transaction, or run in one that has failed.
func isPlanned(query string) bool {
	query = strings.TrimSpace(strings.TrimPrefix(query, ownMark))
	starts := func(word string) bool { return strings.HasPrefix(query, word) }
	return slices.ContainsFunc([]string{"SELECT", "WITH", "INSERT", "UPDATE", "DELETE"}, starts) && !strings.Contains(query, ";")
}

// needsBatch reports whether a statement must go through send. A batch cannot change the mode of one statement.
func (c conn) needsBatch(query string, args []any) bool {
	if len(args) > 0 {
		if _, hasMode := args[0].(pgx.QueryExecMode); hasMode {
			return false
		}
	}
	return c.l.set.proxied.Load() && isPlanned(query)
}

// send runs the statements of one transaction, or of a part of it, in one round trip.
func (c conn) send(ctx context.Context, steps ...step) error {
	if err := c.checkStall(ctx, steps); err != nil {
		return err
	}
	return c.pg.SendBatch(ctx, batchOf(c.avoidJIT(steps))).Close()
}

func (c conn) avoidJIT(steps []step) []step {
	if first := slices.IndexFunc(steps, func(s step) bool { return c.needsBatch(s.sql, s.args) }); first >= 0 {
		return slices.Insert(steps, first, step{sql: turnOffJIT})
	}
	return steps
}

// sendOne is send for one statement, whose rows read gets.
func (c conn) sendOne(ctx context.Context, query string, args []any, read func(pgx.Rows) error) (readErr error) {
	err := c.send(ctx, step{c.l.qualify(query), args, func(rows pgx.Rows) error {
		readErr = read(rows)
		rows.Close()
		return rows.Err() // not readErr: after any error, pgx spends a round trip to describe the statements again
	}})
	return cmp.Or(err, readErr)
}
