package mysql

import (
	"cmp"
	"context"
	"database/sql/driver"
	"strconv"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/storage/sqllog"
	"github.com/keelson-io/keelson/internal/storage/sqllog/heartbeat"
	"github.com/keelson-io/keelson/internal/storage/sqllog/pace"
)

// holdHead locks the head without changing it, and has no result. InnoDB grants the lock in
// order of arrival.
const holdHead = "UPDATE keelson_log SET fence = fence WHERE seq = 0"

func limitSilence(idle, unread time.Duration) string {
	return setWaitTimeout(idle) + ", SESSION net_write_timeout = " + seconds(unread)
}

// restoreSilence returns to silenceLimits.
func restoreSilence() string { return limitSilence(heartbeat.Limit(), heartbeat.ReaderLimit()) }

// lockWait is the session's innodb_lock_wait_timeout. It ends a wait with a certain outcome, before the call times out.
const lockWait = 3 * time.Second

// lockWaitOf adds the extra time that a call gets while commits are slow. Otherwise the call would go to the back of the
// queue again and again.
func (c conn) lockWaitOf(ctx context.Context) time.Duration {
	deadline, ok := ctx.Deadline()
	if !ok {
		return lockWait
	}
	return lockWait + max(0, time.Until(deadline)-c.l.core.Timeout).Truncate(time.Second)
}

func assignLockWait(limit time.Duration) string {
	return "SESSION innodb_lock_wait_timeout = " + seconds(limit)
}

// queueing applies lockWaitOf to fn, which locks the head outside a hold.
func (c conn) queueing(ctx context.Context, fn func() error) error {
	limit := c.lockWaitOf(ctx)
	if limit == lockWait || !sqllog.IsCommitter(ctx) {
		return fn()
	}
	if err := c.Exec(ctx, "SET "+assignLockWait(limit)); err != nil {
		return &uncommittedError{err}
	}
	defer func() {
		if c.Exec(ctx, "SET "+assignLockWait(lockWait)) != nil {
			_ = c.my.Raw(func(any) error { return driver.ErrBadConn })
		}
	}()
	return fn()
}

// pipelines reports whether statements may share a round trip. Galera aborts transactions at
// any moment, and reports that with the next command.
func (c conn) pipelines() bool { return !serverOf(c.my).galera }

// execTogether runs statements in one round trip if it can.
func (c conn) execTogether(ctx context.Context, statements ...string) error {
	if c.pipelines() {
		return c.Exec(ctx, strings.Join(statements, "; "))
	}
	return c.execAll(ctx, statements...)
}

func (c conn) Exclusively(ctx context.Context, fn func() error) error {
	h := &pace.Hold{Silence: sqllog.MaxSilence}
	err := c.execTogether(ctx, c.beginHold(ctx, h)...)
	if err == nil {
		c.l.holding.Store(true)
		err = fn()
	}
	if err == nil {
		err = c.endHold(ctx, h, "COMMIT")
	}
	if err != nil {
		bounded, cancel := context.WithTimeout(context.WithoutCancel(ctx), sqllog.PingTimeout)
		defer cancel()
		c.AbortTurn(bounded, h)
	}
	return err
}

func stagedVariable(n int64) string { return "@keelson_staged_" + strconv.FormatInt(n, 10) }

// Stage begins the transaction first, so that a proxy keeps the session.
func (c conn) Stage(ctx context.Context, h *pace.Hold, values [][]byte) error {
	var assignments []string
	var args []any
	left := c.maxPacket() - statementOverhead
	for i, value := range values {
		left -= escaped(value) + rowNumbers
		if left < 0 {
			break
		}
		assignments, args = append(assignments, stagedVariable(int64(i+1))+" = ?"), append(args, value)
	}
	if len(args) == 0 {
		return nil
	}
	if err := c.Exec(ctx, "START TRANSACTION"); err != nil {
		return err
	}
	h.Staged = len(args)
	return c.Exec(ctx, "SET "+strings.Join(assignments, ", "), args...)
}

// beginHold returns the statements that lock the head.
func (c conn) beginHold(ctx context.Context, h *pace.Hold) (statements []string) {
	if h.Staged == 0 {
		statements = append(statements, "START TRANSACTION")
	}
	statements = append(statements, limitSilence(h.Silence, h.Silence)+", "+assignLockWait(c.lockWaitOf(ctx)), holdHead)
	if c.pipelines() && !h.Large { // other instances end a marked session earlier
		statements = append(statements, markHolder)
	}
	return statements
}

func (c conn) BeginTurn(ctx context.Context, h *pace.Hold, t sqllog.PageQuery) (*sqllog.Page, bool, error) {
	defer c.l.holding.Store(true)
	begin := c.beginHold(ctx, h)
	if c.pipelines() && t.After == t.Past.Given.Position { // else the first seq must be looked up under the lock
		return c.tail(ctx, t, strings.Join(append(begin, selectTail), "; "))
	}
	if err := c.execTogether(ctx, begin...); err != nil {
		return nil, false, err
	}
	h.Locked = time.Now().UnixMicro() // for Galera
	return c.Tail(ctx, t)
}

// restoreSession undoes the settings of h, and frees its staged values.
func restoreSession(h *pace.Hold) string {
	assignments := []string{restoreSilence(), assignLockWait(lockWait)}
	for i := range int64(h.Staged) {
		assignments = append(assignments, stagedVariable(i+1)+" = NULL")
	}
	return strings.Join(assignments, ", ")
}

// endHold ends the transaction of h with COMMIT or ROLLBACK.
func (c conn) endHold(ctx context.Context, h *pace.Hold, end string) error {
	if c.pipelines() {
		return c.unmarkAnd(ctx, h, restoreSession(h)+"; "+end)
	}
	if err := c.Exec(ctx, restoreSession(h)); err != nil {
		return err
	}
	h.Done = time.Now().UnixMicro()
	return c.Exec(ctx, end)
}

// unmarkAnd runs the last statements of h. They all have arrived when the first one runs.
func (c conn) unmarkAnd(ctx context.Context, h *pace.Hold, statements string, args ...any) error {
	defer c.l.holding.Store(false)
	rows, err := c.my.QueryContext(ctx, unmarkHolder+"; "+statements, args...)
	if err != nil {
		return err
	}
	defer rows.Close()
	for more := true; more; more = rows.NextResultSet() {
		for rows.Next() {
			if err := rows.Scan(&h.Locked, &h.Done); err != nil {
				return err
			}
		}
	}
	return cmp.Or(rows.Err(), ctx.Err()) // a result that was cut short must not pass for a commit
}

func (c conn) AbortTurn(ctx context.Context, h *pace.Hold) {
	if c.endHold(ctx, h, "ROLLBACK") != nil {
		_ = c.my.Raw(func(any) error { return driver.ErrBadConn })
	}
}
