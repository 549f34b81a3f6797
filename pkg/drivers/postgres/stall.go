package postgres

import (
	"cmp"
	"context"
	"errors"
	"regexp"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/keelson-io/keelson/internal/base/advice"
)

// A pooler may drop a statement without canceling it, as PgBouncer does after query_timeout. If the statement waits for the standby,
// or for a lock of one that does, its session stays. The pooler replaces that session, so retries would use up the database's
// connections.
//
// So after an instance has lost a connection behind a pooler, it sends no statement that writes or locks until the commits that
// were waiting at that time have finished. That costs nothing while no connection is lost. It delays a write by one commit at most,
// because the standby confirms commits in order. A new instance begins in this state, since it may be the retry of a failed start.

// selectStalled says whether a commit has been waiting for the standby for $1 seconds. Other roles may wait for more than keelson does.
const selectStalled = `SELECT ` + replicated + ` AND EXISTS (SELECT FROM pg_stat_activity
	WHERE wait_event = 'SyncRep' AND datname = current_database() AND (usename = session_user OR starts_with(query, '` + ownMark + `'))
		AND coalesce(query_start, '-infinity') < statement_timestamp() - $1::float8 * interval '1 second')`

var (
	mayWait = regexp.MustCompile(`\b(INSERT|UPDATE|DELETE|SHARE|pg_advisory_xact_lock|pg_logical_emit_message)\b`)

	errStalled = errors.New("an earlier commit still waits for the synchronous standby: check that it is running")
)

// noteIfDropped follows the use of c under ctx. The instance's own timeouts do not count: they cancel the statement, or else are
// those of an append, which is not repeated before its outcome is known. So reports and the lessor's role outlast them.
func (l *Log) noteIfDropped(ctx context.Context, c *pgx.Conn) {
	if c.IsClosed() && ctx.Err() == nil {
		l.dropped.Store(new(time.Now()))
	}
}

// checkStall returns an error if steps must not be sent yet. That error is transient, and says that nothing was done.
func (c conn) checkStall(ctx context.Context, steps []step) error {
	dropped := c.l.dropped.Load()
	if dropped == nil || !c.l.set.proxied.Load() || !slices.ContainsFunc(steps, func(s step) bool { return mayWait.MatchString(s.sql) }) {
		return nil
	}
	err := c.refuseIfStalled(ctx, time.Since(*dropped))
	if err == nil {
		c.l.dropped.CompareAndSwap(dropped, nil)
	}
	return err
}

// checkCommits precedes a step. If another commit has waited for longer than a call may take, the step would only keep one of the
// pooler's connections from reads.
func (c conn) checkCommits(ctx context.Context) error {
	if !c.l.set.proxied.Load() {
		return nil
	}
	return c.refuseIfStalled(ctx, c.l.core.Timeout)
}

func (c conn) refuseIfStalled(ctx context.Context, age time.Duration) error {
	stalled, err := c.isStalled(ctx, age)
	switch {
	case stalled:
		return advice.Tag(errStalled, errNotSent)
	case err != nil && (serverError(err) == nil || isTransient(err)): // otherwise the role may not look, which must not stop its writes
		return advice.Tag(err, errNotSent)
	}
	return nil
}

func (c conn) isStalled(ctx context.Context, age time.Duration) (stalled bool, err error) {
	probe := []step{{sql: resumeLogin}, {selectStalled, []any{age.Seconds()}, scanOne(&stalled)}}
	if checkIdle(c.pg) == nil {
		err = c.send(ctx, probe...)
		return stalled, err
	}
	// Neither the change of the role nor an error may affect the caller's transaction.
	if err := c.Exec(ctx, "SAVEPOINT stall"); err != nil {
		return false, err
	}
	err = c.send(ctx, probe...)
	undoErr := c.Exec(ctx, "ROLLBACK TO SAVEPOINT stall; RELEASE SAVEPOINT stall")
	return stalled, cmp.Or(undoErr, err)
}
