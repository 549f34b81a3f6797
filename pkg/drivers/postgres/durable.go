package postgres

import (
	"context"

	"github.com/keelson-io/keelson/internal/storage/sqllog"
)

const (
	// selectPrimary returns the newest seq, and whether there is a synchronous standby.
	selectPrimary = `SELECT seq, coalesce(current_setting('synchronous_standby_names', true), '') <> ''
		FROM keelson.head WHERE id = 1 AND NOT pg_is_in_recovery()`

	// selectShown returns the last seq before the pending batches. It returns no row without a marker.
	selectShown = `SELECT coalesce((SELECT seq - 1 FROM keelson.log WHERE position = shown + 1 AND batch IS NOT NULL), newest)
		FROM (SELECT h.position - ` + pending + ` AS shown, h.seq AS newest FROM ` + withMarker + ` WHERE m.seq IS NOT NULL OFFSET 0) s`

	// selectReported also asks the marker, which is a position.
	selectReported = `SELECT greatest(0, (SELECT max(seq) FROM keelson.reader WHERE seq <= h.seq), CASE WHEN m.seq = h.position THEN h.seq
		ELSE (SELECT seq - 1 FROM keelson.log WHERE position = m.seq + 1 AND batch IS NOT NULL) END) FROM ` + withMarker

	selectUnmarked = "SELECT m.seq IS NULL FROM " + withMarker

	// awaitedByAll waits for the standby even if this role's commits are local, because those of the servers may not be.
	awaitedByAll = hearWarnings + ", set_config('synchronous_commit', 'on', true)"

	confirmByMessage = "SELECT " + emitMessage + ", " + awaitedByAll

	// confirmByLock is for a role that may update tables, but not write messages. A row lock is written to the database's log, too.
	confirmByLock = "SELECT " + awaitedByAll + " FROM keelson.version FOR KEY SHARE"
)

// keepDurable limits the snapshot to durable batches. A crash before the proof ends the snapshot. A standby shows only commits
// that its primary has synced.
func (in *Inspector) keepDurable(ctx context.Context) error {
	var through, shown int64
	var replicated, unmarked bool
	if in.distributed {
		return nil
	}
	if err := sqllog.Ask(ctx, in.inspector, selectPrimary).Scan(&through, &replicated); err != nil {
		return in.IfTransient(err)
	}
	if sqllog.Ask(ctx, in.inspector, selectUnmarked).Scan(&unmarked) == nil && unmarked && !replicated {
		return nil // every append has waited for the disk before it became visible
	}
	if sqllog.Ask(ctx, in.inspector, selectShown, pendingLock(in.log.set.schema)).Scan(&shown) == nil { // else all batches count
		through = shown
	}
	return in.KeepDurable(ctx, through, in.log.connectWitness)
}

// witness implements sqllog.Witness.
type witness struct{ conn }

func (l *Log) connectWitness(ctx context.Context) (sqllog.Witness, error) {
	c, err := l.set.connect(ctx)
	return witness{conn{c, l}}, err
}

func (w witness) Confirm(ctx context.Context) error {
	return commit(w.pg, func() error {
		err := w.Exec(ctx, confirmByMessage)
		if isCode(err, codeNoPrivilege) || isCode(err, codeNoFunction) || isCode(err, codeNotSupported) {
			return w.Exec(ctx, confirmByLock)
		}
		return err
	})
}

func (w witness) Close() { disconnect(w.pg) }
