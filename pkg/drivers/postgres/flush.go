package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/keelson-io/keelson/internal/eventlog/rebase"
	"github.com/keelson-io/keelson/internal/storage/sqllog"
)

// A pipelined append is two transactions in one round trip:
//
//	BEGIN, append, COMMIT    does not wait for the disk, so the head's lock is free at once; the committer continues
//	flushBatch               holds no lock that anybody waits for, so it shares its fsync; its connection is busy until then
//
// Both run in one session, also behind a pooler, because they end with one Sync message. So no crash can lie between them.
//
// A flush that is given up only loses its socket. The database continues to wait and keeps the flush's lock, as it does after this
// process is killed. A cancel request would free that lock, and the fences of all instances would then wait for the standby.

const (
	// skipWait makes the transaction of an append commit without waiting, unless an unaware server may see it: see marker.go.
	skipWait = "SELECT " + unawaited + " WHERE NOT " + unawareServers + " AND EXISTS (SELECT" + fromMarker + " FOR KEY SHARE SKIP LOCKED)"

	// emitMessage writes to the database's log and nowhere else. Only a transaction that has written waits when it commits.
	emitMessage = "pg_logical_emit_message(true, 'keelson', ''::text)"

	// flushBatch returns a row if batch $4 is in the log, up to $3 positions after $2. Its lock tells fences that no client has
	// seen that position yet. It waits for the lock, which a fence may be testing at that moment.
	flushBatch = "SELECT pg_advisory_xact_lock($1::bigint # position), " + emitMessage + " IS NULL, " + awaited + ` FROM keelson.log
		WHERE position > $2::bigint AND position <= $2::bigint + $3::int AND batch IS NOT NULL AND substring(batch FOR 16) = $4::bytea`
)

func pendingLock(schema string) int64 { return advisoryLock("keelson/pending/" + schema) }

// flush is the second transaction of a pipelined append, whose result has not been read yet.
type flush struct {
	sqllog.Flush
	finish func() error
}

// end reads the result, and leaves the connection ready for other statements.
func (f *flush) end() {
	f.Err = f.finish()
	f.Cancel()
}

// sendAndFlush sends steps, which append a and commit, and then the flush. If it returns nil, the session has that flush.
func (c conn) sendAndFlush(ctx context.Context, steps []step, a *sqllog.Append) error {
	if err := c.checkStall(ctx, steps); err != nil {
		return err
	}
	args := []any{pendingLock(c.l.set.schema), int64(a.Base.Position), rebase.MaxPositions, a.Place.ID[:]}
	early, late := c.avoidJIT(steps), c.avoidJIT([]step{{c.l.qualify(flushBatch), args, scanOne(nil, nil, nil)}})
	all := slices.Concat(early, late)
	if err := c.describe(ctx, all); err != nil {
		return fmt.Errorf("%w: %w", errNotSent, err)
	}
	longer, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer context.AfterFunc(ctx, cancel)()
	pipeline := c.pg.PgConn().StartPipeline(longer)
	err := c.sendSteps(pipeline, all, len(early))
	if err == nil {
		err = c.readSteps(pipeline, early)
	}
	if err != nil {
		_ = pipeline.Close() // it repeats err
		cancel()
		if errors.Is(err, context.Canceled) {
			return cmp.Or(ctx.Err(), err)
		}
		return err
	}
	f := &flush{Flush: sqllog.Flush{Done: make(chan struct{}), Cancel: cancel}, finish: func() error {
		err := commitAppend(c.pg, func() error {
			readErr := c.readSteps(pipeline, late)
			commitErr := pipeline.Close()
			return cmp.Or(readErr, commitErr, checkIdle(c.pg))
		})
		c.l.noteFlushError(err)
		c.l.noteIfDropped(longer, c.pg)
		return err
	}}
	sessionOf(c.pg).flush, a.Flush = f, &f.Flush
	return nil
}
