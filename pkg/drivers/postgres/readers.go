package postgres

import (
	"context"

	"github.com/keelson-io/keelson/pkg/drivers/sharedlog"
)

const (
	// reportReader also deletes the rows of instances that ended long ago, and counts the
	// other instances.
	reportReader = `WITH gone AS (
			DELETE FROM keelson.reader WHERE instance <> $1 AND at < now() - interval '1 hour'
		), reported AS (
			INSERT INTO keelson.reader (instance, seq, at) VALUES ($1, $2, now())
			ON CONFLICT (instance) DO UPDATE SET seq = excluded.seq, at = excluded.at
		)
		SELECT count(*), CASE WHEN $4 THEN ` + awaited + ` ELSE ` + unawaited + ` END
		FROM keelson.reader WHERE instance <> $1 AND at > now() - $3 * interval '1 second'`

	deleteReader = "DELETE FROM keelson.reader WHERE instance = $1 RETURNING " + unawaited

	// selectBehind counts reports with a future time only if $3 is set. Such a time comes
	// from a clock that was ahead, that of the server before a failover. Instances that
	// still run soon report again; then the remaining future reports are deleted.
	selectBehind = `WITH gone AS (
			DELETE FROM keelson.reader WHERE NOT $3 AND instance <> $1 AND at > now() + $2 * interval '1 second'
		)
		SELECT coalesce(min(seq), 9223372036854775807) FROM keelson.reader
		WHERE instance <> $1 AND at > now() - $2 * interval '1 second' AND ($3 OR at < now() + $2 * interval '1 second')`

	// reportRequest is a notification that asks other instances to report at once.
	reportRequest = "report"
)

func (c conn) Report(ctx context.Context, seq int64, durable bool) (others int, err error) {
	err = commit(c.pg, func() error {
		return c.QueryRow(ctx, reportReader, c.l.core.Instance, seq, sharedlog.ReaderTerm.Seconds(), durable).Scan(&others, nil)
	})
	return others, err
}

func (c conn) Behind(ctx context.Context, patient bool) (seq int64, err error) {
	err = c.QueryRow(ctx, selectBehind, c.l.core.Instance, sharedlog.ReaderTerm.Seconds(), patient).Scan(&seq)
	return seq, err
}
