package mysql

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/sqllog"
	"github.com/keelson-io/keelson/internal/storage/sqllog/logstate"
)

const (
	// insertRecords appends records; appendRow stands for one of them.
	insertRecords = "INSERT INTO keelson_log (seq, position, revision, batch, begins, header, `key`, value, bytes) VALUES "
	appendRow     = "(?,?,?,?,?,?,?,?,?)"

	// compareHead follows the rows of an append. The first row collides with the head,
	// row 0, and changes it instead of being inserted. The lock of that row orders
	// appenders: one that had to wait compares with what the other one has written there.
	//
	// If the batch is not based on the head, position is set beyond the largest BIGINT,
	// which fails the whole statement in every sql_mode. A record whose seq exists
	// already fails it in the same way. position must come first, since assignments see
	// the values of those before them.
	headRow0    = "(0,0,0,NULL,NULL,'',NULL,NULL,0),"
	compareHead = " ON DUPLICATE KEY UPDATE position = IF(seq = 0 AND position = ? AND batch = ? AND fence = ? AND " + writable + " AND " + durable + ", ?, position + 9223372036854775807 + 1)," +
		" batch = ?, newest = ?, revision = GREATEST(revision, ?), bytes = bytes + ?"

	selectBatch = "SELECT batch FROM keelson_log FORCE INDEX (keelson_begins) WHERE begins = ?"

	selectBeyond = "SELECT h.newest FROM keelson_log h JOIN keelson_log r FORCE INDEX (PRIMARY) ON r.seq > h.newest WHERE h.seq = 0 LIMIT 1"
)

func (c conn) Append(ctx context.Context, a *sqllog.Append) (int64, error) {
	parts, err := pack(a, c.maxPacket())
	if err != nil {
		return 0, sqllog.Rejected(err)
	}
	if err := c.sendParts(ctx, a, parts); err != nil {
		return 0, err
	}
	return 0, c.confirmCommit(ctx)
}

// sendParts commits a single part in one round trip. Several parts need a transaction, in which
// the first compares and changes the head.
func (c conn) sendParts(ctx context.Context, a *sqllog.Append, parts []part) error {
	first := insertRecords + headRow0 + strings.Join(parts[0].rows, ",") + compareHead
	args := slices.Concat(parts[0].args, []any{
		int64(a.Base.Position), a.Base.HeadID(), a.Guard, int64(a.Place.Position), a.Place.ID[:], a.Place.Seq, a.Place.Revision, a.Bytes,
	})
	all := func() error {
		err := asRefused(c.Exec(ctx, first, args...))
		if err == nil {
			err = c.insertParts(ctx, parts[1:])
		}
		if err != nil {
			return &uncommittedError{err}
		}
		return nil
	}
	switch {
	case a.Hold == nil && len(parts) == 1:
		return c.queueing(ctx, func() error { return asRefused(c.Exec(ctx, first, args...)) })
	case a.Hold == nil && !c.l.core.Others.Load(): // nobody waits, and a part may take seconds
		return c.Transaction(ctx, all)
	case a.Hold == nil:
		return c.Exclusively(ctx, all)
	case len(parts) == 1 && c.pipelines():
		return asRefused(c.unmarkAnd(ctx, a.Hold, first+"; "+restoreSession(a.Hold)+"; COMMIT", args...))
	}
	if err := all(); err != nil {
		return err
	}
	return c.endHold(ctx, a.Hold, "COMMIT")
}

// asRefused translates the error of compareHead.
func asRefused(err error) error {
	if isCode(err, codeOverflow) {
		return sqllog.ErrRefused
	}
	return err
}

func (c conn) Insert(ctx context.Context, a *sqllog.Append) error {
	parts, err := pack(a, c.maxPacket())
	if err != nil {
		return err
	}
	return c.insertParts(ctx, parts)
}

func (c conn) insertParts(ctx context.Context, parts []part) (err error) {
	for i := 0; err == nil && i < len(parts); i++ {
		err = c.Exec(ctx, insertRecords+strings.Join(parts[i].rows, ","), parts[i].args...)
	}
	return err
}

// uncommittedError is the error of a transaction that did not reach its COMMIT: it has no
// effect and never will.
type uncommittedError struct{ error }

func (e *uncommittedError) Unwrap() error { return e.error }

// commits implements sqllog.Commits. Without a binary log, InnoDB shows a commit before it
// has written its redo log.
type commits struct{ l *Log }

func (commits) Appended() {}

func (commits) AwaitAnnouncement(context.Context, eventlog.Position) bool { return false }

func (c commits) ProveDurable(ctx context.Context, p logstate.Place) error {
	return c.l.core.CommitAfter(ctx, p)
}

func (c commits) Refused(ctx context.Context, a *sqllog.Append, h sqllog.Head) error {
	switch {
	case h.Position != a.Base.Position || h.ID != a.Base.ID:
		return c.l.findBatch(ctx, a, h.Position)
	case h.Unsynced:
		return notDurable()
	case h.Guard == a.Guard:
		if err := c.l.checkBeyondHead(ctx); err != nil {
			return err
		}
	}
	return sqllog.Retry("it refuses the append repeatedly, although the append follows the head")
}

// checkBeyondHead makes sure that no record has a higher seq than the head names. If there is
// none, a node of a Galera Cluster refused the Append because it did not have the newest
// head yet.
func (l *Log) checkBeyondHead(ctx context.Context) error {
	return l.try(ctx, func(ctx context.Context, c *sql.Conn) error {
		var seq int64
		err := c.QueryRowContext(ctx, selectBeyond).Scan(&seq)
		switch {
		case err == nil:
			return fmt.Errorf("%w: there are records after %d, which the head names as the newest", eventlog.ErrCorrupt, seq)
		case errors.Is(err, sql.ErrNoRows):
			return nil
		}
		return err
	})
}

// findBatch returns the outcome of a, which the server refused because the head has moved.
// A proxy may have sent the statement twice, in which case the first one committed.
func (l *Log) findBatch(ctx context.Context, a *sqllog.Append, head eventlog.Position) error {
	stale := sqllog.Stale(head, a.Base.Position)
	if head <= a.Base.Position {
		return stale
	}
	var id []byte
	err := l.core.QueryRow(ctx, selectBatch, a.Place.Position).Scan(&id)
	switch {
	case errors.Is(err, sql.ErrNoRows): // the batch is compacted already; Tail reports that
		return sqllog.Unknown(stale)
	case err != nil:
		return sqllog.Unknown(err)
	case !bytes.HasPrefix(id, a.Place.ID[:]):
		return stale
	}
	return nil
}

// part is the rows of one statement, and their arguments.
type part struct {
	rows []string
	args []any
}

// rowNumbers is the number of bytes that a row takes in a statement, without header, key and value.
const rowNumbers = 256

// pack splits the rows of a into statements that the server accepts.
func pack(a *sqllog.Append, maxPacket int) (parts []part, err error) {
	limit, used := maxPacket-statementOverhead, 0
	var p part
	for i := range a.Rows {
		row, r := &a.Rows[i], &a.Records[i]
		size := 2*int(row.Bytes()) + rowNumbers // escapes may double the size
		if size > limit {
			if size = 2*len(row.Header) + escaped(row.Key) + escaped(row.Value) + rowNumbers; size > limit {
				return nil, fmt.Errorf("%w: a value of %d bytes takes %d in a statement, but max_allowed_packet is %d: raise max_allowed_packet", ErrUnsuited, len(row.Value), size, maxPacket)
			}
		}
		if used += size; used > limit {
			parts, p, used = append(parts, p), part{}, size
		}
		var begins any
		if row.Batch != nil {
			begins = int64(r.Position)
		}
		p.args = append(p.args, row.Seq, int64(r.Position), r.Revision.Main, row.Batch, begins, row.Header, row.Key)
		if a.Staged != nil && a.Staged[i] > 0 {
			p.rows = append(p.rows, "(?,?,?,?,?,?,?,"+stagedVariable(a.Staged[i])+",?)")
		} else {
			p.rows, p.args = append(p.rows, appendRow), append(p.args, row.Value)
		}
		p.args = append(p.args, sqllog.RowOverhead+row.Bytes())
	}
	return append(parts, p), nil
}

// escaped returns the number of bytes that b takes in a statement.
func escaped(b []byte) int {
	n := len(b)
	for _, c := range b {
		switch c {
		case 0, '\n', '\r', 0x1a, '\'', '"', '\\':
			n++
		}
	}
	return n
}
