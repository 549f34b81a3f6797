package postgres

import (
	"cmp"
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/sqllog"
	"github.com/keelson-io/keelson/internal/storage/sqllog/pace"
)

const (
	// appendBatch compares and appends in one statement, which is a transaction of its
	// own. The lock of the head row orders appenders: one that had to wait compares with
	// what the other one has written there, not with what it saw first (READ COMMITTED).
	// The new rows are joined with the head row that has moved, so nothing is inserted if
	// it has not.
	//
	// The result is the number of bytes in the log, or NULL if the batch is not based on
	// the head, or -1 if commits of this session are not durable. In the last two cases
	// nothing was changed. The statement may still have held the lock; its commit waits
	// for nothing.
	//
	// The session's setting is compared inside the expression with $3, not in a condition
	// of its own: such a condition makes the server plan the statement each time, which
	// takes 0.1 ms.
	//
	// With array_nulls=off, NULL in the text of an array is a string; hence has_key and has_value.
	appendBatch  = beforeValues + "$14::bytea[]" + afterValues
	beforeValues = `WITH moved AS (
			UPDATE keelson.head
			SET position = $1 + 1, seq = $4, revision = greatest(revision, $5), batch = $6, bytes = bytes + $7
			WHERE id = 1 AND position = $1 AND batch = $2
				AND fence = CASE WHEN ` + synchronous + ` THEN $3::bigint END
			RETURNING position, bytes
		), inserted AS (
			INSERT INTO keelson.log (seq, position, revision, batch, header, key, value)
			SELECT r.seq, moved.position, r.revision, CASE WHEN r.seq = $8 THEN $9::bytea END, r.header,
				CASE WHEN r.has_key THEN r.key END, CASE WHEN r.has_value THEN r.value END
			FROM moved, unnest($10::bigint[], $11::bigint[], $12::bytea[], $13::bytea[], `
	afterValues = `, $15::boolean[], $16::boolean[])
				AS r (seq, revision, header, key, value, has_key, has_value)
		)
		SELECT CASE WHEN ` + synchronous + ` THEN (SELECT bytes FROM moved) ELSE -1 END,
			CASE WHEN EXISTS (SELECT 1 FROM moved) THEN ` + hearWarnings + ` ELSE ` + unawaited + ` END, ` + receivedAt

	// appendStaged takes the values whose numbers are in $17 from stageValues.
	appendStaged = beforeValues + `ARRAY(
			SELECT CASE WHEN sent.staged = 0 THEN sent.value ELSE staged.value END
			FROM unnest($14::bytea[], $17::bigint[]) WITH ORDINALITY AS sent (value, staged, n)
			LEFT JOIN unnest(current_setting('keelson_turn.staged')::bytea[]) WITH ORDINALITY AS staged (value, n) ON staged.n = sent.staged
			ORDER BY sent.n)` + afterValues
)

// appendAtBase runs appendBatch. total is nil if a was refused.
func (c conn) appendAtBase(ctx context.Context, a *sqllog.Append) (total *int64, err error) {
	n := len(a.Rows)
	seqs, revisions := make([]int64, n), make([]int64, n)
	headers, keys, values := make([][]byte, n), make([][]byte, n), make([][]byte, n)
	hasKey, hasValue := make([]bool, n), make([]bool, n)
	for i, row := range a.Rows {
		hasKey[i], hasValue[i] = row.Key != nil, row.Value != nil
		seqs[i], revisions[i], headers[i], keys[i], values[i] = row.Seq, a.Records[i].Revision.Main, row.Header, row.Key, row.Value
		if a.Staged != nil && a.Staged[i] > 0 {
			values[i] = nil
		}
	}
	query, args := appendBatch, []any{
		int64(a.Base.Position), a.Base.HeadID(), a.Guard, a.Place.Seq, a.Place.Revision, a.Place.ID[:], a.Bytes,
		seqs[0], a.Rows[0].Batch, seqs, revisions, headers, keys, values, hasKey, hasValue,
	}
	if a.Staged != nil {
		query, args = appendStaged, append(args, a.Staged)
	}
	switch {
	case a.Hold != nil:
		err = c.queryRowAndCommit(ctx, a, query, args...).Scan(&total, nil, &a.Hold.Done)
	case a.Early:
		err = c.queryRowAndCommit(ctx, a, query, args...).Scan(&total, nil, nil)
	default:
		err = c.QueryRow(ctx, query, args...).Scan(&total, nil, nil)
	}
	if err == nil && total != nil && *total < 0 {
		return nil, c.l.set.notDurable()
	}
	return total, err
}

func (c conn) Append(ctx context.Context, a *sqllog.Append) (int64, error) {
	send := c.appendAtBase
	if a.Rebase != nil {
		send = c.appendRebased
	}
	a.Early = a.Pipelined && c.l.sharesFsyncs()
	var total *int64
	err := commitAppend(c.pg, func() (err error) {
		total, err = send(ctx, a)
		return err
	})
	if err != nil || total == nil {
		c.abortAppend(ctx, a)
	}
	switch {
	case isCode(err, codeSerializationFailure):
		return 0, fmt.Errorf("%w: %w", eventlog.ErrStale, err)
	case isCode(err, codeQueryCanceled) || isCode(err, codeTempFileLimit):
		// The statement exceeded a limit of the server, and would do so again. If our
		// own timeout ended the next try, its outcome would be unknown.
		return 0, sqllog.Rejected(c.l.core.Unavailable(err))
	case err != nil:
		return 0, err
	case total == nil:
		return 0, sqllog.ErrRefused
	}
	return *total, nil
}

// abortAppend readies the connection for other statements after an append that has failed or was refused.
func (c conn) abortAppend(ctx context.Context, a *sqllog.Append) {
	if s := sessionOf(c.pg); s.flush != nil {
		stop := context.AfterFunc(ctx, s.flush.Cancel)
		s.flush.end()
		stop()
		s.flush, a.Flush = nil, nil
	}
	c.AbortTurn(ctx, cmp.Or(a.Hold, new(pace.Hold)))
}

func (c conn) Insert(ctx context.Context, a *sqllog.Append) error {
	columns := []string{"seq", "position", "revision", "batch", "header", "key", "value"}
	_, err := c.pg.CopyFrom(ctx, pgx.Identifier{c.l.set.schema, "log"}, columns, pgx.CopyFromSlice(len(a.Rows), func(i int) ([]any, error) {
		row, r := &a.Rows[i], &a.Records[i]
		return []any{row.Seq, int64(r.Position), r.Revision.Main, row.Batch, row.Header, row.Key, row.Value}, nil
	}))
	return err
}

// commits implements sqllog.Commits.
type commits struct{ l *Log }

func (c commits) Appended() { c.l.announce(1) }

func (commits) Refused(_ context.Context, a *sqllog.Append, h sqllog.Head) error {
	if h.Position != a.Base.Position || h.Guard == a.Guard {
		return sqllog.Stale(h.Position, a.Base.Position)
	}
	return sqllog.Retry("other instances keep raising the guard, to learn the outcome of their appends")
}
