package sqllog

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/sqllog/logstate"
)

// Lineage identifies the history of a database: its epoch, and the batch at a position.
type Lineage struct {
	Position int64
	Epoch    int64
	Batch    []byte // nil if it is compacted
}

// failIfLost fails the log if cause, which says what the database has lost, is not nil.
// It first tries to start a new epoch; if that fails, the Load after Resume does.
func (l *Log) failIfLost(cause error) error {
	if cause == nil {
		return nil
	}
	err := fmt.Errorf("%w: %w", l.ErrLost, cause)
	if l.Check() == nil {
		if err := l.confirmLoss(cause); err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(context.Background(), l.Timeout)
		defer cancel()
		seen := l.Seen()
		var hidden error
		failed := l.Pool.With(ctx, func(c Conn) error {
			if hidden = l.hiddenRows(ctx, c); hidden != nil {
				return hidden
			}
			return l.newEpoch(ctx, c, &seen, true)
		})
		if hidden != nil {
			return l.Unavailable(hidden)
		}
		if failed != nil { // not wrapped: damage would end the process, which alone knows that revision
			err = fmt.Errorf("%w; the revision could not be raised above what clients have seen: %s", err, failed.Error())
		}
	}
	return l.Fail(err)
}

// relistIfLost is newEpoch for Load. newEpoch takes a higher epoch and revision for the jump of
// another instance, but restored data can have both. Clients relist only if the revisions that
// they have seen are compacted. The search for that may read the whole log, so it takes no lock.
func (l *Log) relistIfLost(ctx context.Context, seen logstate.Past, proven bool) error {
	var now Head
	err := l.try(ctx, func(ctx context.Context, c Conn) (err error) {
		now, err = c.Head(ctx)
		return explainNoHead(err)
	})
	if err != nil {
		return err
	}
	if now.Epoch > seen.Epoch && now.Revision > seen.Revision && seen.Seen.Position > 0 {
		compacted, err := l.compacted(ctx)
		if err != nil {
			return err
		}
		if compacted <= seen.Revision+1 { // where a watch resumes
			seen.Epoch, proven = now.Epoch, true // jump, unless another instance is faster
		}
	}
	return l.try(ctx, func(ctx context.Context, c Conn) error { return l.newEpoch(ctx, c, &seen, proven) })
}

// compacted returns the compacted revision, or 0.
func (l *Log) compacted(ctx context.Context) (int64, error) {
	var row eventlog.Row
	err := l.Retry(ctx, pageTimeout, func(ctx context.Context) error {
		return l.Pool.With(ctx, func(c Conn) error {
			return c.Each(ctx, l.SQL.Compaction, nil, []any{&row.Seq, &row.Header}, func() error { return nil })
		})
	})
	if err != nil || row.Seq == 0 {
		return 0, err
	}
	compaction, err := row.Loaded()
	return compaction.Revision.Main, err
}

// newEpoch raises the revision above everything in seen if the database has lost part of
// it, unless another instance already has. proven means that the loss is certain.
func (l *Log) newEpoch(ctx context.Context, c Conn, seen *logstate.Past, proven bool) error {
	return c.Exclusively(ctx, func() error {
		h, err := l.lockHead(ctx, c)
		if err != nil {
			return err
		}
		if h.Position == 0 {
			if importing, err := l.importing(ctx, c); importing || err != nil {
				return cmp.Or(err, errImporting)
			}
		}
		batch, err := seen.Restart(h.Place, h.Epoch, proven, func(at ...eventlog.Position) (map[eventlog.Position][]byte, error) {
			ids := make(map[eventlog.Position][]byte)
			var position eventlog.Position
			var id []byte
			return ids, c.Each(ctx, l.SQL.Batches, c.List(int64(at[0]), int64(at[1])), []any{&position, &id}, func() error {
				ids[position] = id
				return nil
			})
		})
		if err != nil || batch == nil {
			return err
		}
		a, compaction := encode(batch, h.Place), &batch.Records[0]
		if err := c.Exec(ctx, l.SQL.NewEpoch, int64(compaction.Position), compaction.Seq, compaction.Revision.Main, batch.ID[:], h.Appended+a.Bytes); err != nil {
			return err
		}
		return c.Insert(ctx, a)
	})
}

// lockHead locks the head until q's transaction ends.
func (l *Log) lockHead(ctx context.Context, q Querier) (h Head, err error) {
	var id []byte
	err = q.QueryRow(ctx, l.SQL.LockHead).Scan(&h.Position, &h.Seq, &h.Revision, &h.Epoch, &id, &h.Appended)
	copy(h.ID[:], id)
	return h, explainNoHead(err)
}

var (
	errNoHead    = errors.New("the head row is missing: a table was emptied, or is not replicated to this host")
	errImporting = errors.New("a restore or import into this database has not finished")
	errEmptied   = errors.New("the log table is empty")
)

// explainNoHead turns an empty result for the head into damage, which is not retried.
func explainNoHead(err error) error {
	if errors.Is(err, sql.ErrNoRows) {
		return fmt.Errorf("%w: %w (%w)", eventlog.ErrCorrupt, errNoHead, err)
	}
	return err
}

// checkEmptied fails the log if the records have vanished while the head stayed, as when a
// crash empties an unlogged table. It queries only after a new connection was made.
func (l *Log) checkEmptied(ctx context.Context, q Querier) error {
	connections, seen := l.Monitor.connections.Load(), l.Seen()
	if connections == l.verified.Load() || seen.Epoch == 0 {
		return nil
	}
	var newest int64
	if err := q.QueryRow(ctx, l.SQL.Newest).Scan(&newest); err != nil {
		return err
	}
	if newest == 0 {
		switch c, err := scanCounters(q.QueryRow(ctx, l.SQL.Counters)); {
		case errors.Is(err, errNoHead):
			return l.failIfLost(errNoHead)
		case err != nil:
			return err
		case c.Floor < seen.Seen.Seq && seen.Seen.Seq <= c.Seq: // neither compacted nor behind
			return l.failIfLost(errEmptied)
		}
	}
	l.verified.Store(connections)
	return nil
}

// checkEmptiedOnce is checkEmptied for the committer, which leaves newer connections to the next
// query for the head: a crash would have ended c, too.
func (l *Log) checkEmptiedOnce(ctx context.Context, c Conn) error {
	if c.Serial() <= l.verified.Load() {
		return nil
	}
	return l.checkEmptied(ctx, c)
}

// Resume makes the choice of a host, and Load, compare the database with what previous has
// seen. It must precede the first connection.
func (l *Log) Resume(previous *Log) {
	l.Hosts.Inherit(previous.Hosts)
	l.tablesID = previous.tablesID
	l.previous = previous.previous // in case previous was never loaded
	if seen := previous.Seen(); seen.Epoch != 0 {
		l.previous = &seen
	}
}
