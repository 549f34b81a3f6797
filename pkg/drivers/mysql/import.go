package mysql

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/keelson-io/keelson/pkg/drivers/sharedlog"
	"github.com/keelson-io/keelson/pkg/eventlog"
	"github.com/keelson-io/keelson/pkg/snapshot/datalog"
)

const (
	selectReaders = "SELECT COUNT(*) FROM keelson_reader WHERE at > UTC_TIMESTAMP(6) - INTERVAL ? SECOND AND at < UTC_TIMESTAMP(6) + INTERVAL ? SECOND"

	selectImported = "SELECT position, bytes FROM keelson_log WHERE seq = 0"

	updateReplaced = "UPDATE keelson_kept SET floor = ?, deleted = ?, freed = ? WHERE id = 1"
	updateImported = "UPDATE keelson_log SET position = ?, newest = ?, revision = ?, batch = ?, bytes = ?, epoch = epoch + 1, fence = fence + 1 WHERE seq = 0"

	// importBytes is how much is sent at a time.
	importBytes = 4 << 20
)

// Check implements datalog.Target.
func (t target) Check(ctx context.Context) error {
	in, err := Inspect(ctx, t.url)
	if errors.Is(err, ErrNoData) {
		return nil
	}
	if err != nil {
		return err
	}
	if !t.replace {
		err = mayImport(ctx, in.conn)
	}
	return errors.Join(err, in.Close())
}

// mayImport returns an error if there is data, or if instances run on it.
func mayImport(ctx context.Context, c conn) error {
	var head eventlog.Position
	var size int64
	var readers int
	if err := c.QueryRow(ctx, selectImported).Scan(&head, &size); err != nil {
		return err
	}
	if err := c.QueryRow(ctx, selectReaders, readerSeconds, readerSeconds).Scan(&readers); err != nil {
		return err
	}
	switch {
	case head > 0:
		return datalog.ErrExists
	case readers > 0:
		return fmt.Errorf("%w: %d keelson servers use it, or crashed less than %v ago", datalog.ErrInUse, readers, sharedlog.ReaderTerm)
	}
	return nil
}

// importer writes records as the data of a database, all or nothing: in one transaction.
// Missing tables are created before, empty.
//
// Running instances notice the new epoch and load the data again. The seqs and positions
// of the new records continue those of the old ones. So nobody who looks for an old
// record finds a new one in its place.
type importer struct {
	log  *Log
	conn conn
	base sharedlog.Place // the head before the import
	size int64           // bytes appended before and by this import
	rows packer
	last []byte // id of the newest batch
}

// Begin implements datalog.Target. Appends of others wait until the import ends.
func (t target) Begin(ctx context.Context) (datalog.Import, error) {
	l, err := Open(ctx, Options{URL: t.url, Logger: t.logger})
	if err != nil {
		return nil, err
	}
	im := &importer{log: l, conn: conn{l: l}}
	if err = im.begin(ctx, t.replace); err == nil {
		err = im.setClusterID(ctx, t.clusterID)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("import into %s: %w", l.set, classify(err)), im.Abort())
	}
	return im, nil
}

func (im *importer) begin(ctx context.Context, replace bool) (err error) {
	if im.conn.my, err = im.log.beside.Conn(ctx); err != nil {
		return err
	}
	if err := im.conn.Exec(ctx, "START TRANSACTION"); err != nil {
		return err
	}
	head, err := im.log.core.LockHead(ctx, im.conn)
	if err != nil {
		return err
	}
	im.base, im.last = head.Place, head.HeadID()
	if !replace {
		if err := mayImport(ctx, im.conn); err != nil {
			return err
		}
	}
	var position int64
	if err := im.conn.QueryRow(ctx, selectImported).Scan(&position, &im.size); err != nil {
		return err
	}
	for _, remove := range []string{"DELETE FROM keelson_log WHERE seq > 0", "DELETE FROM keelson_renewal", "DELETE FROM keelson_deadline"} {
		if err := im.conn.Exec(ctx, remove); err != nil {
			return err
		}
	}
	if err := im.conn.Exec(ctx, "UPDATE keelson_name SET name = ? WHERE id = 1", newName()); err != nil {
		return err
	}
	return im.conn.Exec(ctx, updateReplaced, im.base.Seq, im.base.Seq, im.size)
}

// Base implements datalog.Import.
func (im *importer) Base() (eventlog.Position, int64) { return im.base.Position, im.base.Seq }

// Add implements datalog.Import.
func (im *importer) Add(ctx context.Context, r *eventlog.Record, id *eventlog.BatchID) error {
	row, _ := eventlog.AppendRow(nil, r, id)
	row.Key, row.Value = bytes.Clone(row.Key), bytes.Clone(row.Value)
	if id != nil {
		im.last = bytes.Clone(id[:])
	}
	if err := im.rows.add(r, &row, im.conn.maxPacket()); err != nil {
		return err
	}
	if im.rows.bytes < importBytes {
		return nil
	}
	return im.flush(ctx)
}

// flush sends the pending rows.
func (im *importer) flush(ctx context.Context) error {
	for part := range im.rows.statements() {
		if err := im.conn.Exec(ctx, insertRecords+list(appendRow, len(part)/rowColumns), part...); err != nil {
			return classify(err)
		}
	}
	im.size += im.rows.bytes
	im.rows = packer{}
	return nil
}

// Finish implements datalog.Import.
func (im *importer) Finish(ctx context.Context, head eventlog.Head) error {
	err := im.flush(ctx)
	if err == nil {
		err = im.conn.Exec(ctx, updateImported, int64(head.Position), head.Seq, head.Revision, im.last, im.size)
	}
	if err == nil {
		// This must not be canceled: the outcome would be unknown.
		err = im.conn.Exec(context.WithoutCancel(ctx), "COMMIT")
		if err != nil && !notDone(err) {
			err = fmt.Errorf("%w: the connection was lost during the commit; check whether the data is there: %w", eventlog.ErrUnknown, err)
		}
	}
	return errors.Join(err, im.Abort())
}

// Abort implements datalog.Import.
func (im *importer) Abort() error {
	if im.conn.my != nil {
		im.conn.rollback(context.Background()) // does nothing after a commit
		im.conn.close()
		im.conn.my = nil
	}
	return im.log.Close()
}
