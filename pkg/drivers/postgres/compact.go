package postgres

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/sqllog"
	"github.com/keelson-io/keelson/internal/storage/sqllog/logstate"
)

const (
	// deleteBytes limits a transaction, whose time grows with the size of the values. One that
	// exceeds a timeout would be rolled back on every attempt.
	deleteBytes = 8 << 20

	selectSizes = "SELECT seq, coalesce(octet_length(value), 0)::bigint FROM keelson.log WHERE seq = ANY($1) ORDER BY seq"

	// deleteRecords counts the rows that it deletes: another instance may have deleted
	// some before.
	deleteRecords = `WITH gone AS (
			DELETE FROM keelson.log WHERE seq = ANY($1)
			RETURNING seq, $2 + octet_length(header) + coalesce(octet_length(key), 0) + coalesce(octet_length(value), 0) AS bytes
		), counted AS (
			SELECT max(seq) AS seq, count(*) AS records, sum(bytes) AS bytes FROM gone
		)
		UPDATE keelson.kept
		SET floor = greatest(floor, counted.seq), deleted = deleted + counted.records, freed = freed + counted.bytes
		FROM counted WHERE id = 1 AND counted.records > 0
		RETURNING freed`

	// reportReader also deletes the rows of instances that ended long ago, and counts the
	// other instances. One that does not know provisional batches deletes the marker: see marker.go.
	reportReader = `WITH gone AS (
			DELETE FROM keelson.reader WHERE instance <> $1 AND at < now() - interval '1 hour'
				AND (instance <> '` + mark + `' OR left($1, 1) <> '` + mark + `')
		), reported AS (
			INSERT INTO keelson.reader (instance, seq, at) VALUES ($1, $2, now())
			ON CONFLICT (instance) DO UPDATE SET seq = excluded.seq, at = excluded.at
		)
		SELECT count(*), ` + unawareServers + `, (SELECT seq` + fromMarker + `),
			CASE WHEN $4 THEN ` + awaited + ` ELSE ` + unawaited + ` END
		FROM keelson.reader WHERE instance <> $1 AND at > now() - $3 * interval '1 second'`

	// leaveReader also renames the row, so that it does not count as that of an unaware server.
	leaveReader = "UPDATE keelson.reader SET instance = '" + mark + "' || instance, seq = $1, at = 'epoch' WHERE instance = $2 RETURNING " +
		unawaited

	deleteFuture = "DELETE FROM keelson.reader WHERE instance <> $1 AND at > now() + $2 * interval '1 second'"
	selectBehind = "SELECT coalesce(min(seq), 9223372036854775807) FROM keelson.reader WHERE instance <> $1 AND at > now() - $2 * interval '1 second'"

	// reportRequest is a notification that asks other instances to report at once.
	reportRequest = "report"
)

func (c conn) Delete(ctx context.Context, seqs []int64) (freed int64, more bool, err error) {
	var part []int64
	var seq, size, total int64
	if err := c.Each(ctx, selectSizes, []any{seqs}, []any{&seq, &size}, func() error {
		total += size
		more = part != nil && total > deleteBytes
		if !more {
			part = append(part, seq)
		}
		return nil
	}); err != nil || part == nil {
		return 0, false, err
	}
	err = c.QueryRow(ctx, deleteRecords, part, int64(sqllog.RowOverhead)).Scan(&freed)
	if errors.Is(err, pgx.ErrNoRows) {
		return 0, more, nil
	}
	return freed, more, err
}

func (c conn) Report(ctx context.Context, seq int64, durable bool) (others int, err error) {
	var unaware bool
	var marked *eventlog.Position
	err = commit(c.pg, func() error {
		return c.QueryRow(ctx, reportReader, c.l.core.Instance, seq, logstate.ReaderTerm.Seconds(), durable).Scan(&others, &unaware, &marked, nil)
	})
	if durable && errors.Is(err, context.DeadlineExceeded) {
		err = suspectStandby(err)
	}
	if err != nil {
		return 0, err
	}
	c.l.noteUnawareServers(unaware)
	if known := c.l.core.Durable(); !unaware && !durable && known.Position > 0 && (marked == nil || *marked < known.Position) {
		err = c.raiseMarker(ctx, known)
	}
	return others, err
}
