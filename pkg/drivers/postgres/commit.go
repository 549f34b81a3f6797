package postgres

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/sqllog/logstate"
)

// With a synchronous standby, PostgreSQL first writes a commit and then waits for the
// standby. A cancel request, pg_cancel_backend, pg_terminate_backend, a shutdown or a
// crash ends that wait early. The commit is then visible to everybody, but a failover
// loses it. At best the server sends a warning.
//
// Therefore no cancel request is sent for an Append, and the outcome of a commit with a
// warning is unknown. Readers cannot trust what they see either: Tail and Load return
// only batches that are known to be durable. The instance that appended a batch announces
// that it is durable (notify.go, marker.go). Without an announcement, the reader makes a
// commit of its own: once the standby has that commit, it has everything before it.

const (
	// synchronous says whether a commit of this session is durable when it ends.
	synchronous = "current_setting('synchronous_commit', true) IS DISTINCT FROM 'off'"

	// replicated says whether a commit waits for a standby.
	replicated = `coalesce(current_setting('synchronous_standby_names', true), '') <> ''
		AND current_setting('synchronous_commit', true) IS DISTINCT FROM 'local'`

	// hearWarnings lets the server send the warning of a commit, whatever the settings of
	// the role are. It lasts until that commit is over.
	hearWarnings = `CASE WHEN current_setting('client_min_messages', true) IN ('error', 'fatal', 'panic')
		THEN set_config('client_min_messages', 'warning', true) END`

	// awaited is hearWarnings for a commit that waits for the standby even if the role's
	// commits do not. While synchronous_commit is off, reads still work, and show nothing
	// that may be lost.
	awaited = "concat(" + hearWarnings + `, CASE WHEN current_setting('synchronous_commit', true) = 'off'
		THEN set_config('synchronous_commit', 'on', true) END)`

	// unawaited lets a commit end at once; a crash may lose it. It is for data that is
	// written again soon, and must not hang when the standby is missing.
	unawaited = "set_config('synchronous_commit', 'off', true)"

	selectDurable = "SELECT " + synchronous

	// notifyTimeout is how long a reader waits for the announcement that a batch is
	// durable, before it checks this itself.
	notifyTimeout = 10 * time.Millisecond
)

// castsDoubt reports whether n may mean that a commit has not reached the standby. Near
// wraparound, the server warns in every transaction that writes, long before it refuses any.
// auto_explain may be set to log plans as warnings.
func castsDoubt(n *pgconn.Notice) bool {
	return (n.SeverityUnlocalized == "WARNING" || n.Severity == "WARNING") &&
		n.Routine != "GetNewTransactionId" && n.Routine != "GetNewMultiXactId" && n.File != "auto_explain.c"
}

// warnedError says that a commit is done, but that a failover may lose it.
type warnedError struct{ warning string }

func (e *warnedError) Error() string {
	return "the database has committed with a warning: " + e.warning
}

// commit runs fn, which commits on c. If it returns no error, the commit is durable.
func commit(c *pgx.Conn, fn func() error) error {
	s := sessionOf(c)
	s.warning = ""
	if err := fn(); err != nil || s.warning == "" {
		return err
	}
	return &warnedError{s.warning}
}

// commitAppend is commit for an Append or its flush. If fn gives up, the server continues the
// statement, and the connection is lost.
func commitAppend(c *pgx.Conn, fn func() error) error {
	s := sessionOf(c)
	s.appending.Store(true)
	err := commit(c, fn)
	if c.IsClosed() {
		_ = c.PgConn().Conn().Close() // pgx would wait for the server for a while
		return err
	}
	s.appending.Store(false)
	return err
}

func (c commits) AwaitAnnouncement(ctx context.Context, position eventlog.Position) bool {
	l := c.l
	if !l.listening.Load() && !l.sharesFsyncs() {
		return l.core.AwaitDurable(position, 0)
	}
	if l.core.AwaitDurable(position, notifyTimeout) {
		return true
	}
	_, err := l.core.Head(ctx) // it reads the marker
	return err == nil && l.core.AwaitDurable(position, 0)
}

func (c commits) ProveDurable(ctx context.Context, p logstate.Place) error {
	if err := c.l.core.CommitAfter(ctx, p); err != nil {
		return err
	}
	return c.l.try(ctx, func(ctx context.Context, pg *pgx.Conn) error { return conn{pg, c.l}.raiseMarker(ctx, p) })
}

// suspectStandby adds the usual cause to the error of a commit that has timed out.
func suspectStandby(err error) error {
	return fmt.Errorf("%w; if the database has a synchronous standby, check that it is running", err)
}

// notDurable is the error of a database that may lose acknowledged commits.
func (s *settings) notDurable() error {
	return s.advise(fmt.Errorf("%w: synchronous_commit is off for this user", ErrNotDurable), "synchronous_commit", "on")
}
