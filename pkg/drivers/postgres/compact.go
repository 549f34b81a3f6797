package postgres

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"

	"github.com/keelson-io/keelson/internal/sqllog"
)

const (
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
)

func (c conn) Delete(ctx context.Context, seqs []int64) (freed int64, err error) {
	err = c.QueryRow(ctx, deleteRecords, seqs, int64(sqllog.RowOverhead)).Scan(&freed)
	if errors.Is(err, pgx.ErrNoRows) {
		return 0, nil
	}
	return freed, err
}
