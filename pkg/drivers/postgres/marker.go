package postgres

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/keelson-io/keelson/internal/storage/sqllog/logstate"
)

// The marker is a row of the table reader that belongs to no instance. Its seq is a position up to which the log is durable:
//
//	… 7   8 (the marker)  │  9   10 (its lock is free)  │  11   12 (their flushes hold locks)
//	durable               │  clients may have seen them │  pending
//
// It has three invariants.
//
// Durable: every batch up to the marker is durable. The marker may lag, since each update leaves a row version. Periodic reports
// raise it, and so does a reader that had to prove a batch durable. Announcements raise it only where notifications do not arrive:
// see notify.go.
//
// Unseen: no client has seen a pending batch, so a fence need not wait for it. The marker bounds the search for those.
//
// Exclusive: no batch is provisional while an unaware server runs. Such a server takes every batch that it can see for durable,
// because it cannot flush, or is of an early release.
//
//   - An append skips the wait only while it holds a lock on the marker, and the table has no report of an unaware server.
//   - The marker's time is long past, so each report of an unaware server deletes it, and waits for that lock.
//   - Before an unaware server shows anything, it reports twice, and the second report is durable. An append that has missed the
//     first report had locked the marker by then, so its commit precedes that of the second.

const (
	// mark is the name of the marker, and begins the names of instances that know provisional batches.
	mark = "+"

	unawareServers = "EXISTS (SELECT 1 FROM keelson.reader WHERE left(instance, 1) <> '" + mark + "')"

	// fromMarker finds the newest version of the marker first, like newestHead. With an equality, the planner would ignore the order.
	fromMarker = " FROM keelson.reader WHERE instance BETWEEN '" + mark + "' AND '" + mark + "' ORDER BY instance DESC LIMIT 1"

	// withMarker is the head h and the marker m. m.seq is NULL without a marker, or if it belongs to data that was replaced.
	withMarker = newestHead + " LEFT JOIN (SELECT seq" + fromMarker + ") m ON m.seq <= h.position"

	// pending counts the newest batches that no client can have seen, so that a fence need not wait for them. Whoever shows a batch has
	// first finished a flush at or after it, which frees the lock $1 of that position, or raised the marker. A crash frees all locks.
	pending = `coalesce((SELECT h.position - p FROM (SELECT generate_series(h.position, m.seq, -1) AS p) AS positions
		WHERE p = m.seq OR pg_try_advisory_xact_lock_shared($1::bigint # p) LIMIT 1), 0)`

	selectFence = "SELECT h.position - " + pending + " FROM " + withMarker

	// raiseMarker records that batch $2 at position $1 is durable, unless the log lacks it. A new marker begins at the head, because
	// anything may have been shown without one.
	raiseMarker = `WITH found AS (
			SELECT position AS head, (SELECT seq` + fromMarker + `) AS marked FROM ` + newestHead + `
			WHERE position = $1::bigint AND batch = $2::bytea
				OR $2::bytea = (SELECT substring(batch FOR 16) FROM keelson.log WHERE position = $1::bigint AND batch IS NOT NULL)
		), raised AS (
			UPDATE keelson.reader SET seq = $1::bigint FROM found WHERE instance = '` + mark + `' AND (seq < $1::bigint OR marked > head)
		), created AS (
			INSERT INTO keelson.reader (instance, seq, at) SELECT '` + mark + `', head, 'epoch' FROM found
			WHERE CASE WHEN marked IS NULL AND head = $1::bigint THEN NOT ` + unawareServers + ` END
			ON CONFLICT DO NOTHING
		)
		SELECT ` + unawaited

	// tryFlush fails if the server or the role lacks a function that flushes and fences need.
	tryFlush = "SELECT " + emitMessage + ", pg_try_advisory_xact_lock_shared(0), " + unawaited + " WHERE NOT pg_is_in_recovery()"
)

// checkFlushes decides whether this instance knows provisional batches. It must precede the first report.
func (l *Log) checkFlushes(ctx context.Context, c *pgx.Conn) error {
	simple := c.Config().DefaultQueryExecMode == pgx.QueryExecModeSimpleProtocol
	if simple || isDistributed(c) {
		return nil
	}
	_, err := c.PgConn().Exec(ctx, tryFlush).ReadAll()
	if isCode(err, codeNoPrivilege) || isCode(err, codeNoFunction) || isCode(err, codeNotSupported) {
		l.logger.WithError(err).Info("commits cannot share their fsync, so writes wait for each other")
		return nil
	}
	if err == nil {
		l.flushes, l.core.Instance = true, mark+l.core.Instance
	}
	return err
}

// noteUnawareServers records the result of a report.
func (l *Log) noteUnawareServers(found bool) {
	if was := l.besideUnaware.Swap(found); was == found || !l.flushes {
		return
	}
	if found {
		l.logger.Info("a server that cannot share fsyncs, such as one of an older release, uses the database " +
			"or was killed within the last hour, so writes wait for each other")
	} else {
		l.logger.Info("commits share their fsync again")
	}
}

// noteFlushError stops the flushes of a role that may no longer make them.
func (l *Log) noteFlushError(err error) {
	if isCode(err, codeNoPrivilege) && !l.denied.Swap(true) {
		l.logger.WithError(err).Warn("commits cannot share their fsync, so writes wait for each other: grant that right again, and restart")
	}
}

// sharesFsyncs reports whether appends may skip the wait. The database has the last word: see skipWait.
func (l *Log) sharesFsyncs() bool { return l.flushes && !l.besideUnaware.Load() && !l.denied.Load() }

func (c conn) raiseMarker(ctx context.Context, p logstate.Place) error {
	if !c.l.flushes {
		return nil
	}
	return c.Exec(ctx, raiseMarker, int64(p.Position), p.HeadID())
}
