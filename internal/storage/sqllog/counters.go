package sqllog

import (
	"bytes"
	"context"
	"database/sql"
	"errors"

	"github.com/keelson-io/keelson/internal/storage/check"
	"github.com/keelson-io/keelson/internal/storage/sqllog/logstate"
)

// rowSource reads a database that may be damaged.
type rowSource interface {
	check.Source

	// Counters is sql.ErrNoRows if some are missing.
	Counters(ctx context.Context) (logstate.Counters, error)

	// Newest returns the seq of the last row; 0 if there is none.
	Newest(ctx context.Context) (int64, error)
}

// checkRows looks for damage. Each row counts overhead bytes in addition to its content.
func checkRows(ctx context.Context, c *check.Checker, in rowSource, overhead int64) error {
	c.Shared = true
	head, err := in.Counters(ctx)
	switch {
	case errors.Is(err, sql.ErrNoRows):
		c.Found(check.KindCounters, "head and kept", "one of them has no row")
	case in.Damage(err):
		c.Found(check.KindCounters, "head and kept", "%s", err)
	case err != nil:
		return err
	}
	newest, err := in.Newest(ctx)
	if err != nil && !in.Damage(err) {
		return err
	}
	rows, err := c.Check(ctx, in, max(newest, head.Seq), check.Counters{Floor: head.Floor, Deleted: head.Deleted, Revision: head.Revision})
	if err != nil {
		return err
	}
	checkCounters(c, &head, &rows, overhead)
	return nil
}

// checkCounters compares the row that every Append changes with the records.
func checkCounters(c *check.Checker, h *logstate.Counters, rows *check.Rows, overhead int64) {
	const place = "head"
	if h.Seq > h.Floor && (rows.Seq != h.Seq || int64(rows.Position) != h.Position) {
		c.Found(check.KindCounters, place, "the newest record is %d at position %d, but the head names record %d at position %d", rows.Seq, rows.Position, h.Seq, h.Position)
	}
	if rows.Revision > h.Revision {
		c.Found(check.KindCounters, place, "the newest revision is %d, but the head names revision %d", rows.Revision, h.Revision)
	}
	if h.Position > 0 && rows.Batch != nil && int64(rows.Position) == h.Position && !bytes.HasPrefix(rows.Batch, h.Batch) {
		c.Found(check.KindCounters, place, "the head names another batch than that of the newest records")
	}
	if len(h.Batch) != 16 && h.Position > 0 {
		c.Found(check.KindCounters, place, "the id of the newest batch has %d bytes", len(h.Batch))
	}
	if h.Epoch < 1 || h.Guard < 1 {
		c.Found(check.KindCounters, place, "epoch %d and fence %d", h.Epoch, h.Guard)
	}
	if size := rows.Bytes + overhead*rows.Count; rows.Unread == 0 && h.Appended-h.Freed != size {
		c.Found(check.KindCounters, place, "the records have %d bytes, but the counter for the quota has %d", size, h.Appended-h.Freed)
	}
	// An import replaces all records before it, and may have no compaction record.
	if h.Deleted > 0 && h.Deleted < h.Floor && rows.Compaction <= h.Floor && rows.Unread == 0 {
		c.Found(check.KindCompact, "kept", "records are deleted up to %d, but the newest compaction is record %d", h.Floor, rows.Compaction)
	}
}
