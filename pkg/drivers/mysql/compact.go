package mysql

import (
	"context"
	"fmt"

	"github.com/keelson-io/keelson/internal/storage/sqllog/logstate"
)

const (
	// lockKept orders those who delete. Another instance may have deleted some records
	// before; each counts only what still exists.
	lockKept = "SELECT freed FROM keelson_kept WHERE id = 1 FOR UPDATE"

	// deleteBytes limits a transaction. The binary log gets the whole deleted rows, and
	// Group Replication refuses more than 150 MB by default.
	deleteBytes = 8 << 20

	selectDeleted = "SELECT COALESCE(MAX(seq), 0), COUNT(*), COALESCE(SUM(bytes), 0) FROM (SELECT seq, bytes, SUM(bytes) OVER (ORDER BY seq) AS total" +
		" FROM keelson_log FORCE INDEX (PRIMARY) WHERE seq > 0 AND seq IN (%s)) p WHERE total - bytes < ?"
	deleteRecords = "DELETE l FROM keelson_log l FORCE INDEX (PRIMARY) WHERE seq > 0 AND seq IN (%s) AND seq <= ?" // only this form takes a hint
	updateKept    = "UPDATE keelson_kept SET floor = GREATEST(floor, ?), deleted = deleted + ?, freed = freed + ? WHERE id = 1"

	reportReader = "INSERT INTO keelson_reader (instance, seq, at) VALUES (?, ?, UTC_TIMESTAMP(6)) ON DUPLICATE KEY UPDATE seq = VALUES(seq), at = VALUES(at)"
	countReaders = "SELECT COUNT(*) FROM keelson_reader WHERE instance <> ? AND at > UTC_TIMESTAMP(6) - INTERVAL ? SECOND"

	// pruneReaders deletes the reports of instances that ended long ago.
	pruneReaders = "DELETE FROM keelson_reader WHERE at < UTC_TIMESTAMP(6) - INTERVAL 1 HOUR"
	leaveReader  = "UPDATE keelson_reader SET seq = ?, at = UTC_TIMESTAMP(6) - INTERVAL 1 DAY WHERE instance = ?"

	deleteFuture = "DELETE FROM keelson_reader WHERE instance <> ? AND at > UTC_TIMESTAMP(6) + INTERVAL ? SECOND"
	selectBehind = "SELECT COALESCE(MIN(seq), 9223372036854775807) FROM keelson_reader WHERE instance <> ? AND at > UTC_TIMESTAMP(6) - INTERVAL ? SECOND"
)

func (c conn) Delete(ctx context.Context, seqs []int64) (freed int64, more bool, err error) {
	if err := c.QueryRow(ctx, lockKept).Scan(&freed); err != nil {
		return 0, false, err
	}
	var newest, records, bytes int64
	in := numbers(seqs)
	if err := c.QueryRow(ctx, fmt.Sprintf(selectDeleted, in), deleteBytes).Scan(&newest, &records, &bytes); err != nil || records == 0 {
		return freed, false, err
	}
	if err := c.Exec(ctx, fmt.Sprintf(deleteRecords, in), newest); err != nil {
		return 0, false, err
	}
	return freed + bytes, bytes >= deleteBytes, c.Exec(ctx, updateKept, newest, records, bytes)
}

func (c conn) Report(ctx context.Context, seq int64, mustLast bool) (others int, err error) {
	if err = c.Exec(ctx, reportReader, c.l.core.Instance, seq); err == nil {
		err = c.QueryRow(ctx, countReaders, c.l.core.Instance, logstate.ReaderTerm.Seconds()).Scan(&others)
	}
	if err == nil && mustLast {
		err = c.confirmCommit(ctx)
	}
	return others, err
}
