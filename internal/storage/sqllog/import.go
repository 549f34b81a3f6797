package sqllog

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/clusterid"
	"github.com/keelson-io/keelson/internal/storage/sqllog/heartbeat"
	"github.com/keelson-io/keelson/internal/storage/sqllog/logstate"
)

// These limit how much an Importer buffers. On a slow network it sends less at a time, since
// a statement that takes long to arrive looks like that of a dead client.
const (
	minImportBytes = 64 << 10
	importBytes    = 4 << 20
	importRows     = 10_000
)

// Importer replaces the data in one transaction. It implements datalog.Import.
//
// Running instances notice the new epoch and load the data again. The seqs and positions of
// the new records continue those of the old ones, so a reader of an old record never finds a
// new one instead.
type Importer struct {
	log  *Log
	tx   ImportTx       // nil after Abort
	base logstate.Place // the head before the import
	size int64          // bytes appended before and by this import
	last []byte         // id of the newest batch

	alive   *heartbeat.Heartbeat // of tx; nil until it has begun
	flushAt int64                // bytes
	pending Append
	arena   []byte // holds the bytes of pending
}

// Import begins an import, which blocks the appends of other instances. The Importer owns l,
// and an error closes l. Without replace, the errors are those of CheckEmpty. A clusterID of
// 0 keeps the current one. An empty name is replaced by a random one.
func (l *Log) Import(ctx context.Context, replace bool, clusterID uint64, name string) (*Importer, error) {
	im := &Importer{log: l, flushAt: minImportBytes}
	if err := im.begin(ctx, replace, clusterID, name); err != nil {
		if replace && (errors.Is(err, errNoHead) || l.Errors.Class(err).NoTables) {
			err = fmt.Errorf("%w; to replace the data, stop all keelson servers, drop all of keelson's tables and run the command again", err)
		} else {
			err = l.Errors.Wrap(err)
		}
		return nil, errors.Join(fmt.Errorf("import into %s: %w", l.Database, err), im.Abort())
	}
	im.alive = KeepAlive(im.tx)
	return im, nil
}

// CheckEmpty returns ErrExists if there is data, and ErrInUse if instances are running.
func (l *Log) CheckEmpty(ctx context.Context, q Querier) error {
	c, err := scanCounters(q.QueryRow(ctx, l.SQL.Counters))
	if err != nil {
		return err
	}
	if c.Position > 0 {
		return l.ErrExists
	}
	if importing, err := l.importing(ctx, q); importing || err != nil { // running instances cannot use such tables
		return err
	}
	var n int
	err = q.QueryRow(ctx, l.SQL.Instances, logstate.ReaderTerm.Seconds()).Scan(&n)
	if n > 0 {
		return fmt.Errorf("%w: %d keelson servers use it, or crashed less than %v ago", l.ErrInUse, n, logstate.ReaderTerm)
	}
	return err
}

// importing runs SQL.Importing.
func (l *Log) importing(ctx context.Context, q Querier) (bool, error) {
	if l.SQL.Importing == "" {
		return false, nil
	}
	var mark int
	err := q.QueryRow(ctx, l.SQL.Importing).Scan(&mark)
	return mark != 0, err
}

func (im *Importer) begin(ctx context.Context, replace bool, clusterID uint64, name string) (err error) {
	l := im.log
	defer l.watchLocks()()
	if im.tx, err = l.Pool.BeginImport(ctx); err != nil {
		return err
	}
	head, err := l.lockHead(ctx, im.tx)
	if err == nil && !replace {
		err = l.CheckEmpty(ctx, im.tx)
	}
	if err != nil {
		return err
	}
	im.base, im.last, im.size = head.Place, head.HeadID(), head.Appended
	if err := im.tx.Clear(ctx, head.Seq, head.Appended, name); err != nil || clusterID == 0 {
		return err
	}
	return im.tx.SetClusterID(ctx, clusterid.Format(clusterID))
}

// Base returns the position and seq that the records continue.
func (im *Importer) Base() (eventlog.Position, int64) { return im.base.Position, im.base.Seq }

// Add adds the next record. id is the id of the batch that begins with it, or nil. Add does
// not keep r.
func (im *Importer) Add(ctx context.Context, r *eventlog.Record, id *eventlog.BatchID) error {
	if id != nil {
		im.last = bytes.Clone(id[:])
	}
	var row eventlog.Row
	row, im.arena = eventlog.AppendRow(im.arena, r, id)
	row.Key, row.Value = im.clone(row.Key), im.clone(row.Value)
	p := &im.pending
	p.Rows, p.Records = append(p.Rows, row), append(p.Records, eventlog.Record{Position: r.Position, Revision: r.Revision})
	if p.Bytes += RowOverhead + row.Bytes(); p.Bytes < im.flushAt && len(p.Rows) < importRows {
		return nil
	}
	return im.flush(ctx)
}

// clone copies b into the arena. nil stays nil.
func (im *Importer) clone(b []byte) []byte {
	if b == nil {
		return nil
	}
	im.arena = append(im.arena, b...)
	return slices.Clip(im.arena[len(im.arena)-len(b):])
}

func (im *Importer) flush(ctx context.Context) error {
	p := &im.pending
	if len(p.Rows) == 0 {
		return nil
	}
	start := time.Now()
	err := im.alive.Do(ctx, func() error { return im.tx.Insert(ctx, p) })
	if time.Since(start) < heartbeat.Limit()/10 {
		im.flushAt = min(2*im.flushAt, importBytes)
	} else {
		im.flushAt = max(im.flushAt/2, minImportBytes)
	}
	im.size += p.Bytes
	p.Rows, p.Records, p.Bytes, im.arena = p.Rows[:0], p.Records[:0], 0, im.arena[:0]
	return im.log.Errors.Wrap(err)
}

// Finish commits the import durably and closes the Importer. After an error nothing has
// changed, unless the error is an eventlog.ErrUnknown.
func (im *Importer) Finish(ctx context.Context, head eventlog.Head) error {
	l := im.log
	err := im.flush(ctx)
	if err == nil {
		err = im.alive.Do(ctx, func() error {
			return im.tx.Exec(ctx, l.SQL.NewEpoch, int64(head.Position), head.Seq, head.Revision, im.last, im.size)
		})
	}
	if err == nil {
		err = im.alive.Finish(ctx)
	}
	if err == nil {
		stop := context.AfterFunc(ctx, func() {
			l.Logger.Warn("the commit was sent and cannot be canceled; waiting for its outcome: " +
				"a second interrupt exits at once, but the database may still replace the data")
		})
		err = im.tx.Commit(ctx)
		stop()
		if err != nil && !errors.Is(err, eventlog.ErrUnknown) && !l.Errors.Class(err).NotDone {
			err = fmt.Errorf("%w: the commit was not confirmed; check whether the data is there: %w", eventlog.ErrUnknown, err)
		}
	}
	return errors.Join(err, im.Abort())
}

// Abort ends an import without changing anything.
func (im *Importer) Abort() error {
	if im.alive != nil {
		im.alive.Stop()
	}
	if im.tx != nil {
		im.tx.Close()
		im.tx = nil
	}
	return im.log.Close()
}

// Name returns the name that identifies the data: 16 hexadecimal digits, chosen with the
// tables and again by each import. Copies of the database have the same name.
func (l *Log) Name(ctx context.Context) (name string, err error) {
	err = l.QueryRow(ctx, l.SQL.Name).Scan(&name)
	return name, err
}

// ClusterID returns the cluster ID of the data. New data gets initial, unless another
// instance is faster.
func (l *Log) ClusterID(ctx context.Context, initial uint64) (uint64, error) {
	var text *string
	err := l.try(ctx, func(ctx context.Context, c Conn) error {
		if err := c.QueryRow(ctx, l.SQL.ClusterID).Scan(&text); err != nil || text == nil || *text != "" {
			return err
		}
		if err := c.Exec(ctx, l.SQL.InitClusterID, clusterid.Format(initial)); err != nil {
			return err
		}
		return c.QueryRow(ctx, l.SQL.ClusterID).Scan(&text)
	})
	if err != nil || text == nil {
		return clusterid.Legacy, err
	}
	l.clusterID = *text
	return clusterid.Parse(*text)
}

var errOtherClusterID = errors.New("a failover or a restore has changed the cluster ID while the data was being opened")

// checkClusterID fails unless the snapshot q has the ID that ClusterID has returned.
func (l *Log) checkClusterID(ctx context.Context, q Querier) error {
	if l.clusterID == "" {
		return nil
	}
	var text sql.NullString
	if err := q.QueryRow(ctx, l.SQL.ClusterID).Scan(&text); err != nil || text.String == l.clusterID {
		return err
	}
	return errOtherClusterID
}
