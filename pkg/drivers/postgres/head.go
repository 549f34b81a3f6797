package postgres

import (
	"context"
	"errors"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/sqllog"
	"github.com/keelson-io/keelson/internal/storage/sqllog/logstate"
)

const (
	// newestHead reads the index backwards. While a long transaction holds back vacuum, each write leaves a version of the row, and
	// the newest is on the last page. A lookup by the key would visit the pages of all the others.
	newestHead = "(SELECT * FROM keelson.head ORDER BY id DESC LIMIT 1) h"

	headColumns = `SELECT h.position, h.seq, h.revision, h.batch, h.epoch, h.fence, h.bytes, k.freed,
		current_setting('transaction_read_only'), `
	andKept = " CROSS JOIN keelson.kept k WHERE k.id = 1"

	// selectHead says whether commits wait for a standby, which may lack this head.
	selectHead = headColumns + replicated + " FROM " + newestHead + andKept

	// selectMarkedHead also has the position of the marker and the id of its batch.
	selectMarkedHead = headColumns + pending + ", coalesce(m.seq, 0), " +
		"(SELECT substring(batch FOR 16) FROM keelson.log WHERE position = m.seq AND batch IS NOT NULL) FROM " + withMarker + andKept

	updateGuard = "UPDATE keelson.head SET fence = fence + 1 WHERE id = 1 RETURNING fence, " + awaited

	lockHead    = "SELECT position, seq, revision, epoch, batch, bytes FROM keelson.head WHERE id = 1 FOR UPDATE"
	updateEpoch = `UPDATE keelson.head
		SET position = $1, seq = $2, revision = $3, batch = $4, bytes = $5, epoch = epoch + 1, fence = fence + 1 WHERE id = 1
		RETURNING ` + hearWarnings

	selectBatches = "SELECT position, batch FROM keelson.log WHERE position = ANY($1) AND batch IS NOT NULL"
)

// errReadOnly is the error of a standby, or of a primary that became one.
var errReadOnly = errors.New("the database is read-only")

func (c conn) Head(ctx context.Context) (h sqllog.Head, err error) {
	var readOnly string
	var unseen eventlog.Position
	var marked logstate.Place
	var id []byte
	provisional, durable := true, c.l.core.Durable().Position // before the query: a crash may replace the head
	if c.l.flushes {
		h, err = sqllog.ScanHead(c.QueryRow(ctx, selectMarkedHead, pendingLock(c.l.set.schema)), &readOnly, &unseen, &marked.Position, &id)
	} else {
		h, err = sqllog.ScanHead(c.QueryRow(ctx, selectHead), &readOnly, &provisional)
	}
	if err != nil {
		return h, err
	}
	if readOnly != "off" {
		c.l.pool.Reset()
		return h, errReadOnly
	}
	if copy(marked.ID[:], id) > 0 && h.Epoch == c.l.core.Seen().Epoch {
		c.l.core.LearnDurable(marked)
	}
	h.Provisional, h.Pending = provisional && h.Position > max(durable, marked.Position), unseen
	return h, nil
}

func (c conn) RaiseGuard(ctx context.Context) (guard int64, err error) {
	err = commit(c.pg, func() error { return c.QueryRow(ctx, updateGuard).Scan(&guard, nil) })
	if errors.Is(err, context.DeadlineExceeded) {
		err = suspectStandby(err)
	}
	return guard, err
}
