package mysql

import "context"

const (
	// lockKept orders those who delete. Another instance may have deleted some records
	// before; each counts only what still exists.
	lockKept = "SELECT freed FROM keelson_kept WHERE id = 1 FOR UPDATE"

	selectGone = "SELECT COALESCE(MAX(seq), 0), COUNT(*), COALESCE(SUM(bytes), 0) FROM keelson_log WHERE seq > 0 AND seq IN "
	deleteGone = "DELETE FROM keelson_log WHERE seq > 0 AND seq IN "
	updateKept = "UPDATE keelson_kept SET floor = GREATEST(floor, ?), deleted = deleted + ?, freed = freed + ? WHERE id = 1"
)

func (c conn) Delete(ctx context.Context, seqs []int64) (int64, error) {
	in := "(" + numbers(seqs) + ")"
	var freed, newest, records, bytes int64
	err := c.Transaction(ctx, func() error {
		if err := c.QueryRow(ctx, lockKept).Scan(&freed); err != nil {
			return err
		}
		if err := c.QueryRow(ctx, selectGone+in).Scan(&newest, &records, &bytes); err != nil || records == 0 {
			return err
		}
		if err := c.Exec(ctx, deleteGone+in); err != nil {
			return err
		}
		return c.Exec(ctx, updateKept, newest, records, bytes)
	})
	return freed + bytes, err
}
