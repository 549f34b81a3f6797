package mysql

import (
	"context"

	"github.com/keelson-io/keelson/internal/storage/sqllog"
)

const (
	// selectHead also asks whether the server accepts writes: a replica may answer with
	// old data, and an administrator's account may write where others may not.
	selectHead = "SELECT h.position, h.newest, h.revision, h.batch, h.epoch, h.fence, h.bytes, k.freed, " +
		"NOT (" + writable + "), " + durable + ", @@GLOBAL.log_bin = 0" +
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
	var readOnly, synced, noBinlog bool
	h, err := sqllog.ScanHead(c.QueryRow(ctx, selectHead), &readOnly, &synced, &noBinlog)
	if err == nil && readOnly {
		err = errReadOnly
	}
	h.Unsynced, h.Provisional = !synced, c.showsEarly(noBinlog)
	return h, err
}

// showsEarly reports whether a crash or a failover may still lose a commit that c can see.
func (c conn) showsEarly(noBinlog bool) bool {
	server := serverOf(c.my) // Galera's other nodes get a commit before this one shows it
	// Crash recovery commits what was still waiting for a semi-synchronous replica.
	return noBinlog && !server.galera || server.semiSync
}

func (c conn) RaiseGuard(ctx context.Context) (int64, error) {
	return 0, c.queueing(ctx, func() error { return c.Exec(ctx, updateGuard) })
}
