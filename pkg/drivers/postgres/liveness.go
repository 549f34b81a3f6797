package postgres

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/keelson-io/keelson/internal/storage/libpq"
	"github.com/keelson-io/keelson/internal/storage/sqllog"
	"github.com/keelson-io/keelson/internal/storage/sqllog/heartbeat"
)

// limitSilence returns a statement that lets the server end the session if its client is
// silent for limit. It lasts until the end of the transaction, so it works through poolers.
func limitSilence(limit time.Duration) string {
	return fmt.Sprintf("SET LOCAL idle_in_transaction_session_timeout = %d", limit.Milliseconds())
}

// writeTx is for transactions that write. A statement that has waited for a lock must see
// what the lock's holder has committed, hence the isolation level.
func writeTx() pgx.TxOptions {
	return pgx.TxOptions{BeginQuery: "BEGIN ISOLATION LEVEL READ COMMITTED; " + limitSilence(heartbeat.Limit())}
}

// snapshotTx sees one state of the database, and may take arbitrarily long. lock runs first.
func snapshotTx(access sqllog.Access, lock string) pgx.TxOptions {
	begin := "BEGIN ISOLATION LEVEL REPEATABLE READ, " + string(access) + "; "
	return pgx.TxOptions{BeginQuery: begin + lock + setPatience(heartbeat.ReaderLimit())}
}

// beginSnapshot begins a snapshotTx. A table that is rewritten after the snapshot, as by SET
// LOGGED, looks empty. So the locks come before the first SELECT, which takes the snapshot.
func (l *Log) beginSnapshot(ctx context.Context, c *pgx.Conn, access sqllog.Access) error {
	var lock string
	if !isCockroach(c) {
		query := `SELECT coalesce('SET LOCAL lock_timeout = 0; SET LOCAL statement_timeout = 0; LOCK ' ||
			string_agg('"` + l.set.schema + `".' || relname::text, ', ') || ' IN ACCESS SHARE MODE; ', '') ` + fromTables(l.set.schema) +
			" AND relname IN ('log', 'head', 'kept', 'lessor', 'name', 'version') AND has_table_privilege(oid, 'SELECT')"
		if err := c.QueryRow(ctx, query, pgx.QueryExecModeExec).Scan(&lock); err != nil {
			return err
		}
		lock += setIndexOnly + "; "
	}
	_, err := c.BeginTx(ctx, snapshotTx(access, lock))
	return err
}

// setPatience turns off all time limits of the transaction, except that for a silent client.
func setPatience(limit time.Duration) string { return libpq.SetPatience + "; " + limitSilence(limit) }

// ownMark begins the statements that may hold locks. application_name proves nothing, since
// pg_dump and psql take it from the same URL.
const ownMark = "/* keelson */ "

// resumeLogin undoes a default role until the end of the transaction, if that role cannot see
// the sessions of the login role.
const resumeLogin = "SELECT set_config('role', 'none', true) WHERE NOT pg_has_role(session_user, 'USAGE')"

// endDeadSessions covers what no timeout of the server does: a session is "active" while it
// waits for the Sync message after a statement, for the rest of a COPY, or for its client to
// read. The statement ends such sessions if they hold a lock of this schema and their statement
// is keelson's: it has ownMark, is pgx's COPY into the log, or is a write of a release without
// the mark. Only the start of a statement counts, because track_activity_query_size may cut it
// to 99 bytes. Other roles' sessions are invisible to it.
//
// A session that has the turn or the head's lock blocks all writes. If another one waits for it, it
// gets only sqllog.TurnSilence.
//
// It also ends a listener whose socket is full, which would pin the server's queue of
// notifications and block every DROP DATABASE. A live instance just listens again.
//
// The outer CASE keeps the subquery from running while no session is stalled.
const endDeadSessions = `SELECT a.pid::bigint, pg_terminate_backend(a.pid) FROM pg_stat_activity a
	WHERE CASE WHEN a.state = 'active' AND a.datname = current_database() AND (a.query LIKE '` + ownMark + `%%'
		OR a.query LIKE 'copy "%[5]s"."log" ( "seq", "position", %%' OR a.query ~ '^\s*WITH (moved|claimed|reported) AS') AND CASE a.wait_event
		WHEN 'ClientRead' THEN a.query_start < now() - interval '%[1]d ms'
		WHEN 'ClientWrite' THEN a.query_start < now() - interval '%[2]d ms'
	END THEN a.pid = ANY(ARRAY(
		SELECT l.pid FROM pg_locks l LEFT JOIN pg_class c ON c.oid = l.relation LEFT JOIN pg_namespace n ON n.oid = c.relnamespace
		WHERE n.nspname = '%[5]s' OR l.locktype = 'advisory' AND (l.classid::bigint << 32 | l.objid::bigint) IN (%[3]d, %[4]d)
	)) END
	OR CASE WHEN a.wait_event = 'ClientWrite' AND a.datname = current_database() AND a.query_start < now() - interval '%[1]d ms'
		THEN a.pid = ANY(ARRAY(SELECT pid FROM pg_locks WHERE locktype = 'advisory' AND (classid::bigint << 32 | objid::bigint) = %[6]d)) END
	OR CASE WHEN (a.wait_event = 'ClientWrite' OR a.wait_event = 'ClientRead' AND a.state = 'active') AND a.datname = current_database()
		AND a.query LIKE '` + ownMark + `%%' AND a.query_start < now() - interval '%[7]d ms' THEN a.pid = ANY(ARRAY(
		SELECT l.pid FROM pg_locks l LEFT JOIN pg_class c ON c.oid = l.relation LEFT JOIN pg_namespace n ON n.oid = c.relnamespace
		WHERE n.nspname = '%[5]s' AND c.relname = 'head' AND l.mode LIKE 'Row%%'
			OR l.locktype = 'advisory' AND (l.classid::bigint << 32 | l.objid::bigint) = %[6]d
		INTERSECT SELECT unnest(pg_blocking_pids(pid)) FROM pg_locks WHERE NOT granted
	)) END
	OR a.state = 'idle' AND a.wait_event = 'ClientWrite' AND a.datname = current_database() AND a.query = 'LISTEN "keelson_%[5]s"'`

// selectHiddenBlockers finds invisible sessions for which a statement on this schema has long been waiting.
const selectHiddenBlockers = `SELECT DISTINCT b.pid::bigint, b.usename::text, quote_ident(current_user) FROM pg_stat_activity a, pg_stat_activity b
	WHERE b.state IS NULL AND b.usename IS NOT NULL AND CASE WHEN a.wait_event_type = 'Lock' AND a.datname = current_database()
		AND a.query LIKE '` + ownMark + `%%"%s".%%' AND a.query_start < now() - interval '%d ms' THEN b.pid = ANY(pg_blocking_pids(a.pid)) END`

func (l *Log) warnOfHiddenBlockers(rows pgx.Rows) error {
	var pid int64
	var other, own string
	_, err := pgx.ForEachRow(rows, []any{&pid, &other, &own}, func() error {
		l.set.monitor.Warn(l.logger, fmt.Sprintf("session %d of the role %s blocks keelson, which cannot see or end it: "+
			"if it belongs to a dead instance, have a superuser run SELECT pg_terminate_backend(%[1]d); "+
			"for keelson to end the sessions of roles other than superusers, run GRANT pg_read_all_stats, pg_signal_backend TO %[3]s", pid, other, own))
		return nil
	})
	return err
}

// warnOfDeadSessions names the sessions that query, an endDeadSessions, was not allowed to end.
// Even pg_signal_backend does not cover those of a superuser.
func (l *Log) warnOfDeadSessions(ctx context.Context, c *pgx.Conn, query string) {
	find := step{sql: strings.Replace(query, "pg_terminate_backend(a.pid)", "a.usename::text", 1), read: func(rows pgx.Rows) error {
		var pid int64
		var role string
		_, err := pgx.ForEachRow(rows, []any{&pid, &role}, func() error {
			l.set.monitor.Warn(l.logger, fmt.Sprintf("the client of session %d of the role %s has stopped responding, which may block all writes, "+
				"and keelson may not end the session: as a superuser, run SELECT pg_terminate_backend(%[1]d)", pid, role))
			return nil
		})
		return err
	}}
	_ = conn{c, l}.send(ctx, step{sql: resumeLogin}, find) // the caller reports the refusal
}

func (p pool) EndDeadSessions(ctx context.Context) (pids []int64, err error) {
	schema := p.l.set.schema // needs no escaping; without parameters, the statement is planned only once
	query := fmt.Sprintf(endDeadSessions, heartbeat.Limit().Milliseconds(), heartbeat.ReaderLimit().Milliseconds(),
		advisoryLock("keelson/"+schema), advisoryLock("keelson/history/"+schema), schema, turnLock(schema),
		sqllog.TurnSilence.Milliseconds())
	err = p.l.with(ctx, func(c *pgx.Conn) error {
		if isCockroach(c) {
			return nil
		}
		end := step{sql: query, read: func(rows pgx.Rows) error {
			var pid int64
			_, err := pgx.ForEachRow(rows, []any{&pid, nil}, func() error {
				pids = append(pids, pid)
				return nil
			})
			return err
		}}
		warn := step{sql: fmt.Sprintf(selectHiddenBlockers, schema, heartbeat.Limit().Milliseconds()/4), read: p.l.warnOfHiddenBlockers}
		err := conn{c, p.l}.send(ctx, step{sql: resumeLogin}, end, warn) // one transaction
		if isCode(err, codeNoPrivilege) {
			p.l.warnOfDeadSessions(ctx, c, query)
		}
		return err
	})
	return pids, err
}

// shrinkWhenIdle makes the pool close unused connections, unless the URL says otherwise.
func (s *settings) shrinkWhenIdle() {
	if _, ok := s.url.Params["pool_max_conn_idle_time"]; !ok {
		s.pool.MaxConnIdleTime = heartbeat.IdleTime()
	}
	// Each check reverses the order of the idle connections. With a period below the idle time,
	// two of them would take turns and never be closed.
	if _, ok := s.url.Params["pool_health_check_period"]; !ok {
		s.pool.HealthCheckPeriod = heartbeat.Limit()
	}
	s.pool.ShouldPing = func(ctx context.Context, p pgxpool.ShouldPingParams) bool { return needsPing(ctx, p.IdleDuration) }
}
