package postgres

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/rebase"
	"github.com/keelson-io/keelson/internal/storage/sqllog"
)

const (
	// queueForRebase waits in the same queue as turns. Planning rebaseBatch takes longer than running
	// it, so the plan is kept.
	queueForRebase = `SELECT set_config('plan_cache_mode', 'force_generic_plan', true), ` + hearWarnings + `,
			` + lockedAt + `
		FROM pg_advisory_xact_lock($1), keelson.head h WHERE h.id = 1 FOR NO KEY UPDATE OF h`

	// rebaseBatch is appendBatch for a head that may have moved: see package rebase. It returns the
	// bytes in the log beside each missed record, or beside NULLs if there are none. If it refuses the
	// batch, bytes is NULL, and the commit waits for nothing.
	//
	// The head moves only if every seq after the base belongs to an acceptable record. So records that
	// are deleted, hidden or too many refuse the batch. Kinds 1 and 2 are put and delete.
	rebaseBatch = `WITH missed AS (
			SELECT seq, header, key, value, batch FROM keelson.log WHERE seq > $2::bigint AND seq < $2::bigint + $17::int
		), moved AS (
			UPDATE keelson.head
			SET position = position + 1, seq = seq + $14::int, revision = revision + $14::int, batch = $15::bytea, bytes = bytes + $16::bigint
			WHERE id = 1 AND epoch = $5::bigint AND fence = CASE WHEN ` + synchronous + ` THEN $6::bigint END
				AND (position > $7::bigint OR position = $7::bigint AND batch = $8::bytea)
				AND (position = $1::bigint AND batch = $4::bytea
					OR $4::bytea = (SELECT substring(batch FOR 16) FROM keelson.log WHERE position = $1::bigint AND batch IS NOT NULL))
				AND position - $1::bigint < length($18::bytea) / $19::int AND revision - $3::bigint = seq - $2::bigint
				AND seq - $2::bigint = (
					SELECT count(*) FROM missed
					WHERE get_byte(header, 1) <= 2 AND key <> ALL($9::bytea[])
						AND position($10::bytea IN header) + position($11::bytea IN header) > 0
					HAVING coalesce(sum($12::int + octet_length(key) + coalesce(octet_length(value), 0)), 0) < $13::bigint)
			RETURNING position, bytes, (position - $1::bigint - 1)::int AS b, (seq - $2::bigint - $14::int)::int AS r
		), inserted AS (
			INSERT INTO keelson.log (seq, position, revision, batch, header, key, value)
			SELECT $2::bigint + r + n, position, $3::bigint + r + n, CASE WHEN n = 1 THEN $15::bytea || substr($22::bytea, 4 * r + 1, 4) END,
				kind || substr($18::bytea, b * $19::int + 1, $19::int) || main || decode('00', 'hex') || CASE WHEN creates THEN main ELSE '' END || rest
					|| int4send(('x' || encode(substr(sums, 4 * r + 1, 4), 'hex'))::bit(32)::int
						# ('x' || encode(substr(sums, 4 * ($17::int + b) + 1, 4), 'hex'))::bit(32)::int),
				key, CASE WHEN get_byte(kind, 1) = 1 THEN value END
			FROM moved, unnest($23::bytea[], $24::boolean[], $25::bytea[], $26::bytea[], $27::bytea[], $28::bytea[])
					WITH ORDINALITY AS own (kind, creates, rest, sums, key, value, n),
				LATERAL (SELECT substr($20::bytea, (r + n::int - 1) * $21::int + 1, $21::int)) AS varint (main)
		)
		SELECT bytes, seq, header, key, value, batch, CASE WHEN bytes IS NULL THEN ` + unawaited + ` END, (SELECT ` + receivedAt + `)
		FROM (SELECT (SELECT bytes FROM moved)) AS result (bytes) LEFT JOIN missed ON bytes IS NOT NULL ORDER BY seq`
)

// rebaseArgs returns the parameters of rebaseBatch.
func rebaseArgs(a *sqllog.Append) []any {
	keys, values := make([][]byte, len(a.Rows)), make([][]byte, len(a.Rows))
	for i, row := range a.Rows {
		keys[i], values[i] = row.Key, row.Value
	}
	r, first := a.Rebase, &a.Records[0]
	return []any{
		int64(a.Base.Position), a.Base.Seq, first.Revision.Main - 1, a.Base.HeadID(), // from $1: the base
		r.Past.Epoch, a.Guard, int64(r.Past.Seen.Position), r.Past.Seen.HeadID(), // from $5: the head
		r.Keys, rebase.TimeMark(first.Time), rebase.TimeMark(first.Time - 1), rebase.Overhead, r.Headroom, // from $9: the terms
		len(a.Rows), a.Place.ID[:], a.Bytes, // from $14: the batch
		r.Shifts, r.Positions.Table, r.Positions.Width, r.Revisions.Table, r.Revisions.Width, r.IDSums, // from $17: by shift
		r.Kinds, r.Creates, r.Rests, r.Sums, keys, values, // from $23: by record
	}
}

// appendRebased locks the head, appends and commits in one round trip. total is nil if a was refused.
func (c conn) appendRebased(ctx context.Context, a *sqllog.Append) (total *int64, err error) {
	queue := step{c.l.qualify(queueForRebase), []any{turnLock(c.l.set.schema)}, scanIfAny(nil, nil, &a.Hold.Locked)}
	store := step{c.l.qualify(rebaseBatch), rebaseArgs(a), func(rows pgx.Rows) error {
		var seq *int64
		var row eventlog.Row
		a.Rebase.Missed = nil
		_, err := pgx.ForEachRow(rows, []any{&total, &seq, &row.Header, &row.Key, &row.Value, &row.Batch, nil, &a.Hold.Done}, func() error {
			if seq != nil {
				row.Seq = *seq
				a.Rebase.Missed = append(a.Rebase.Missed, row)
			}
			return nil
		})
		return err
	}}
	err = c.sendAndCommit(ctx, a, step{sql: beginTurn}, queue, store)
	return total, err
}
