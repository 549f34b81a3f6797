package mysql

import (
	"context"

	"github.com/keelson-io/keelson/internal/sqllog"
)

const (
	// selectHead also asks whether the server accepts writes: a replica may answer with
	// old data, and an administrator's account may write where others may not.
	selectHead = "SELECT h.position, h.newest, h.revision, h.batch, h.epoch, h.fence, h.bytes, k.freed, " +
		"NOT (" + writable + "), " + durable +
		" FROM keelson_log h CROSS JOIN keelson_kept k WHERE h.seq = 0 AND k.id = 1"

	// writable says whether the server accepts writes from everybody. Depending on the
	// version, the settings are numbers or words.
	writable = "(CONCAT(@@GLOBAL.read_only) IN ('0', 'OFF') AND @@GLOBAL.innodb_read_only = 0)"

	updateGuard = "UPDATE keelson_log SET fence = fence + 1 WHERE seq = 0"

	lockHead    = "SELECT position, newest, revision, epoch, batch, bytes FROM keelson_log WHERE seq = 0 FOR UPDATE"
	updateEpoch = "UPDATE keelson_log SET position = ?, newest = ?, revision = ?, batch = ?, bytes = ?, epoch = epoch + 1, fence = fence + 1 WHERE seq = 0"

	selectBatches = "SELECT begins, batch FROM keelson_log FORCE INDEX (keelson_begins) WHERE begins IN (?, ?)"
)

func (c conn) Head(ctx context.Context) (sqllog.Head, error) {
	var readOnly, synced bool
	h, err := sqllog.ScanHead(c.QueryRow(ctx, selectHead), &readOnly, &synced)
	if err == nil && readOnly {
		err = errReadOnly
	}
	h.Unsynced = !synced
	return h, err
}

func (c conn) RaiseGuard(ctx context.Context) (int64, error) { return 0, c.Exec(ctx, updateGuard) }
