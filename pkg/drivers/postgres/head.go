package postgres

import (
	"context"
	"errors"

	"github.com/keelson-io/keelson/internal/storage/sqllog"
	"github.com/keelson-io/keelson/pkg/eventlog"
)

const (
	selectHead = `SELECT h.position, h.seq, h.revision, h.batch, h.epoch, h.fence, h.bytes, k.freed, current_setting('transaction_read_only'),
			` + replicated + `
		FROM keelson.head h CROSS JOIN keelson.kept k WHERE h.id = 1 AND k.id = 1`

	updateGuard = "UPDATE keelson.head SET fence = fence + 1 WHERE id = 1 RETURNING fence, position, " + awaited

	lockHead    = "SELECT position, seq, revision, epoch, batch, bytes FROM keelson.head WHERE id = 1 FOR UPDATE"
	updateEpoch = `UPDATE keelson.head
		SET position = $1, seq = $2, revision = $3, batch = $4, bytes = $5, epoch = epoch + 1, fence = fence + 1 WHERE id = 1
		RETURNING ` + hearWarnings

	selectBatches = "SELECT position, batch FROM keelson.log WHERE position = ANY($1) AND batch IS NOT NULL"
)

// errReadOnly is the error of a standby, or of a primary that became one.
var errReadOnly = errors.New("the database is read-only")

func (c conn) Head(ctx context.Context) (sqllog.Head, error) {
	var readOnly string
	var replicated bool // commits wait for a standby, which may lack this head
	h, err := sqllog.ScanHead(c.QueryRow(ctx, selectHead), &readOnly, &replicated)
	if err != nil {
		return h, err
	}
	if readOnly != "off" {
		c.l.pool.Reset()
		return h, errReadOnly
	}
	h.Provisional = replicated && !c.l.isDurable(h.Position)
	return h, nil
}

func (c conn) RaiseGuard(ctx context.Context) (guard int64, err error) {
	var position eventlog.Position
	err = commit(c.pg, func() error { return c.QueryRow(ctx, updateGuard).Scan(&guard, &position, nil) })
	if err == nil {
		c.l.learnDurable(position)
		c.l.announce(0)
	} else if errors.Is(err, context.DeadlineExceeded) {
		err = suspectStandby(err)
	}
	return guard, err
}
