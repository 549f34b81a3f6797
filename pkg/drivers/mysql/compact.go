package mysql

import (
	"context"
	"database/sql"
	"errors"
	"slices"
)

const (
	// lockKept orders those who delete. Another instance may have deleted some records
	// before; each counts only what still exists.
	lockKept = "SELECT freed FROM keelson_kept WHERE id = 1 FOR UPDATE"

	selectGone = "SELECT COALESCE(MAX(seq), 0), COUNT(*), COALESCE(SUM(bytes), 0) FROM keelson_log WHERE seq > 0 AND seq IN "
	deleteGone = "DELETE FROM keelson_log WHERE seq > 0 AND seq IN "
	updateKept = "UPDATE keelson_kept SET floor = GREATEST(floor, ?), deleted = deleted + ?, freed = freed + ? WHERE id = 1"

	// deleteRows is how many rows one transaction deletes. It holds up an Append only
	// where both change the same row.
	deleteRows = 500
)

// Compact implements eventlog.Log.
func (l *Log) Compact(ctx context.Context, seqs []int64) error {
	if err := errors.Join(l.Check(), ctx.Err()); err != nil {
		return err
	}
	seqs = slices.Clone(seqs)
	slices.Sort(seqs)
	for part := range slices.Chunk(seqs, deleteRows) {
		if err := l.waitForReaders(ctx, part[len(part)-1]); err != nil {
			return err
		}
		var freed int64
		if err := l.try(ctx, func(ctx context.Context, c *sql.Conn) error {
			return transaction(ctx, c, func() (err error) {
				freed, err = deleteRecords(ctx, c, "("+numbers(part)+")")
				return err
			})
		}); err != nil {
			return err
		}
		l.size.Freed.Store(freed)
	}
	return nil
}

// deleteRecords deletes the records in a list of seqs. It returns how many bytes were
// freed in all.
func deleteRecords(ctx context.Context, c *sql.Conn, seqs string) (freed int64, err error) {
	if err := c.QueryRowContext(ctx, lockKept).Scan(&freed); err != nil {
		return 0, err
	}
	var newest, records, bytes int64
	if err := c.QueryRowContext(ctx, selectGone+seqs).Scan(&newest, &records, &bytes); err != nil || records == 0 {
		return freed, err
	}
	if _, err := c.ExecContext(ctx, deleteGone+seqs); err != nil {
		return 0, err
	}
	_, err = c.ExecContext(ctx, updateKept, newest, records, bytes)
	return freed + bytes, err
}
