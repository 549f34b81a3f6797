package mysql

import (
	"context"

	"github.com/keelson-io/keelson/pkg/drivers/sharedlog"
)

// In keelson_reader each instance says how far it has read: see package sharedlog.

const (
	reportReader = "INSERT INTO keelson_reader (instance, seq, at) VALUES (?, ?, UTC_TIMESTAMP(6)) ON DUPLICATE KEY UPDATE seq = VALUES(seq), at = VALUES(at)"
	countReaders = "SELECT COUNT(*) FROM keelson_reader WHERE instance <> ? AND at > UTC_TIMESTAMP(6) - INTERVAL ? SECOND"

	// forgetReaders deletes the reports of instances that ended long ago.
	forgetReaders = "DELETE FROM keelson_reader WHERE at < UTC_TIMESTAMP(6) - INTERVAL 1 HOUR"
	deleteReader  = "DELETE FROM keelson_reader WHERE instance = ?"

	// A report with a future time comes from a clock that was ahead, that of the server
	// before a failover. Instances that still run soon report again; then the remaining
	// future reports are deleted.
	deleteFuture = "DELETE FROM keelson_reader WHERE instance <> ? AND at > UTC_TIMESTAMP(6) + INTERVAL ? SECOND"

	selectBehind = "SELECT COALESCE(MIN(seq), 9223372036854775807) FROM keelson_reader WHERE instance <> ? AND at > UTC_TIMESTAMP(6) - INTERVAL ? SECOND"
)

// readerSeconds is sharedlog.ReaderTerm in seconds.
const readerSeconds = int(sharedlog.ReaderTerm / 1e9)

func (c conn) Report(ctx context.Context, seq int64, _ bool) (others int, err error) {
	if err = c.Exec(ctx, reportReader, c.l.core.Instance, seq); err == nil {
		err = c.QueryRow(ctx, countReaders, c.l.core.Instance, readerSeconds).Scan(&others)
	}
	return others, err
}

func (c conn) Behind(ctx context.Context, patient bool) (seq int64, err error) {
	if !patient {
		if err := c.Exec(ctx, deleteFuture, c.l.core.Instance, readerSeconds); err != nil {
			return 0, err
		}
	}
	err = c.QueryRow(ctx, selectBehind, c.l.core.Instance, readerSeconds).Scan(&seq)
	return seq, err
}
