package postgres

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/sqllog"
	"github.com/keelson-io/keelson/pkg/drivers/postgres/libpq"
	"github.com/keelson-io/keelson/pkg/drivers/sharedlog"
	"github.com/keelson-io/keelson/pkg/eventlog"
)

const (
	selectReaders = `SELECT count(*) FROM keelson.reader
		WHERE at > now() - $1 * interval '1 second' AND at < now() + $1 * interval '1 second'`

	selectPosition = "SELECT position FROM keelson.head WHERE id = 1"

	selectBytes = "SELECT bytes FROM keelson.head WHERE id = 1"

	// deleteLog does not disturb transactions that are reading. TRUNCATE would.
	deleteLog    = "DELETE FROM keelson.log"
	deleteLeases = "DELETE FROM keelson.renewal"
	deleteLapsed = "DELETE FROM keelson.deadline"

	updateKept     = "UPDATE keelson.kept SET floor = $1, deleted = $1, freed = $2 WHERE id = 1"
	updateImported = `UPDATE keelson.head
		SET position = $1, seq = $2, revision = $3, batch = $4, bytes = $5, epoch = epoch + 1, fence = fence + 1 WHERE id = 1
		RETURNING ` + hearWarnings

	updateName = "UPDATE keelson.name SET name = substr(replace(gen_random_uuid()::text, '-', ''), 1, 16) WHERE id = 1"
	selectName = "SELECT name FROM keelson.name WHERE id = 1"

	// importBytes and importRows are how much is sent at a time.
	importBytes = 4 << 20
	importRows  = 10_000
)

// Name returns the name that distinguishes the data from all other data: 16 hexadecimal
// digits, which are chosen when the schema is made, and again by each import. Copies of
// the database have the same name.
func (l *Log) Name(ctx context.Context) (name string, err error) {
	err = l.try(ctx, func(ctx context.Context, c *pgx.Conn) error { return c.QueryRow(ctx, l.sql.name).Scan(&name) })
	return name, err
}

// logColumns are the columns of the table log.
var logColumns = []string{"seq", "position", "revision", "batch", "header", "key", "value"}

// ImportOptions are the options of NewImporter.
type ImportOptions struct {
	// URL is that of Options.
	URL string

	// Replace lets the import replace existing data, even while instances run on it.
	// Without it there must be neither data nor instances.
	Replace bool

	// ClusterID replaces the cluster ID of the schema unless it is 0.
	ClusterID uint64

	// Logger is logrus's standard logger unless set.
	Logger *logrus.Entry
}

// Importer writes records as the data of a schema, all or nothing: in one transaction.
// The same transaction makes the schema if it does not exist.
//
// Running instances notice the new epoch and load the data again. The seqs and positions
// of the new records continue those of the old ones. So nobody who looks for an old
// record finds a new one in its place.
type Importer struct {
	log  *Log
	conn *pgxpool.Conn
	tx   pgx.Tx
	made bool            // the schema was made in tx
	base sharedlog.Place // the head before the import
	size int64           // bytes appended before and by this import

	rows    [][]any
	pending int64 // bytes in rows
	arena   []byte
	last    []byte // id of the newest batch
}

// NewImporter begins an import, which Finish or Abort ends. It makes the schema if there
// is none. Appends of others wait until the import ends. The errors are ErrExists,
// ErrInUse, and those of Open.
func NewImporter(ctx context.Context, opt ImportOptions) (*Importer, error) {
	l, err := connect(ctx, Options{URL: opt.URL, Logger: opt.Logger})
	if err != nil {
		return nil, err
	}
	im := &Importer{log: l}
	if err = im.begin(ctx, opt.Replace); err == nil {
		err = im.setClusterID(ctx, opt.ClusterID)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("import into %s: %w", l.set, classify(err)), im.Abort())
	}
	return im, nil
}

// CheckImport returns the errors of NewImporter that can be found without changing
// anything.
func CheckImport(ctx context.Context, opt ImportOptions) error {
	set, err := parseURL(opt.URL)
	if err != nil {
		return err
	}
	c, err := set.connect(ctx)
	if err == nil {
		err = pgx.BeginTxFunc(ctx, c, pgx.TxOptions{AccessMode: pgx.ReadOnly}, func(tx pgx.Tx) error {
			version, err := (&Log{set: set}).version(ctx, tx)
			if err != nil || version <= 0 || opt.Replace {
				return err
			}
			var head eventlog.Position
			if err := tx.QueryRow(ctx, inSchema(selectPosition, set.schema)).Scan(&head); err != nil {
				return err
			}
			return mayImport(ctx, tx, inSchema(selectReaders, set.schema), head)
		})
		disconnect(c)
	}
	if err != nil {
		return fmt.Errorf("import into %s: %w", set, classify(err))
	}
	return nil
}

// mayImport returns an error if there is data, or if instances run on the schema. readers
// is the statement that counts the instances.
func mayImport(ctx context.Context, tx pgx.Tx, readers string, head eventlog.Position) error {
	var n int
	if err := tx.QueryRow(ctx, readers, sharedlog.ReaderTerm.Seconds()).Scan(&n); err != nil {
		return err
	}
	switch {
	case head > 0:
		return ErrExists
	case n > 0:
		return fmt.Errorf("%w: %d keelson servers use it, or crashed less than %v ago", ErrInUse, n, sharedlog.ReaderTerm)
	}
	return nil
}

func (im *Importer) begin(ctx context.Context, replace bool) (err error) {
	if im.conn, err = im.log.pool.Acquire(ctx); err != nil {
		return err
	}
	if err := im.beginMigrated(ctx, im.conn.Conn()); err != nil {
		return err
	}
	sql := im.log.sql
	head, err := im.log.core.LockHead(ctx, conn{im.conn.Conn(), im.log})
	if err != nil {
		return err
	}
	im.base, im.last = head.Place, head.HeadID()
	if !replace {
		if err := mayImport(ctx, im.tx, sql.readers, im.base.Position); err != nil {
			return err
		}
	}
	if err := im.tx.QueryRow(ctx, sql.bytes).Scan(&im.size); err != nil {
		return err
	}
	for _, remove := range []string{sql.deleteLog, sql.deleteLeases, sql.deleteLapsed} {
		if _, err := im.tx.Exec(ctx, remove); err != nil {
			return err
		}
	}
	if _, err := im.tx.Exec(ctx, sql.rename); err != nil {
		return err
	}
	_, err = im.tx.Exec(ctx, sql.updateKept, im.base.Seq, im.size)
	return err
}

// beginMigrated begins the transaction and makes sure that the schema has the newest
// version. An existing schema is migrated before the transaction, so that its users do
// not wait. A schema that does not exist has no users.
func (im *Importer) beginMigrated(ctx context.Context, c *pgx.Conn) error {
	version, err := im.log.version(ctx, c)
	if err != nil {
		return err
	}
	if im.made = version <= 0 && !isCockroach(c); !im.made {
		if err := im.log.migrate(ctx, c); err != nil {
			return err
		}
	}
	if im.tx, err = c.BeginTx(ctx, readCommitted); err != nil {
		return err
	}
	if _, err := im.tx.Exec(ctx, libpq.SetPatience); err != nil || !im.made {
		return err
	}
	return im.log.migrateIn(ctx, im.tx)
}

// Base returns the position and seq that the records continue.
func (im *Importer) Base() (eventlog.Position, int64) { return im.base.Position, im.base.Seq }

// Add adds the next record. id is the id of the batch that begins with this record, or
// nil. Add does not keep r.
func (im *Importer) Add(ctx context.Context, r *eventlog.Record, id *eventlog.BatchID) error {
	if id != nil {
		im.last = append([]byte(nil), id[:]...)
	}
	var row eventlog.Row
	row, im.arena = eventlog.AppendRow(im.arena, r, id)
	im.rows = append(im.rows, []any{r.Seq, int64(r.Position), r.Revision.Main, row.Batch, row.Header, im.keep(row.Key), im.keep(row.Value)})
	bytes := sqllog.RowOverhead + row.Bytes()
	im.size += bytes
	if im.pending += bytes; im.pending < importBytes && len(im.rows) < importRows {
		return nil
	}
	return im.flush(ctx)
}

// keep copies b into the arena, where it stays until flush. nil stays nil.
func (im *Importer) keep(b []byte) []byte {
	if b == nil {
		return nil
	}
	start := len(im.arena)
	im.arena = append(im.arena, b...)
	return im.arena[start:len(im.arena):len(im.arena)]
}

// flush sends the pending rows.
func (im *Importer) flush(ctx context.Context) error {
	if len(im.rows) == 0 {
		return nil
	}
	_, err := im.tx.CopyFrom(ctx, pgx.Identifier{im.log.set.schema, "log"}, logColumns, pgx.CopyFromRows(im.rows))
	im.rows, im.arena, im.pending = im.rows[:0], im.arena[:0], 0
	return classify(err)
}

// Finish makes the added records the data of the schema; they are then durable. After an
// error nothing has changed, unless the error says that the outcome is unknown. The
// Importer cannot be used again.
func (im *Importer) Finish(ctx context.Context, head eventlog.Head) error {
	err := im.flush(ctx)
	if err == nil {
		_, err = im.tx.Exec(ctx, im.log.sql.updateImported, int64(head.Position), head.Seq, head.Revision, im.last, im.size)
	}
	if err == nil {
		// This must not be canceled: the outcome would be unknown.
		err = commit(im.conn.Conn(), func() error { return im.tx.Commit(context.WithoutCancel(ctx)) })
		if warned := new(warnedError); errors.As(err, &warned) {
			if err = im.log.core.RaiseGuard(ctx); err != nil {
				err = fmt.Errorf("%w: the data is there, but may not be on the synchronous standby: %w", eventlog.ErrUnknown, err)
			}
		} else if err != nil && !notDone(err) {
			err = fmt.Errorf("%w: the connection was lost during the commit; check whether the data is there: %w", eventlog.ErrUnknown, err)
		}
	}
	if err == nil && im.made {
		im.log.tune(ctx, im.conn.Conn())
	}
	return errors.Join(err, im.Abort())
}

// Abort ends an import without changing anything.
func (im *Importer) Abort() error {
	if im.tx != nil {
		ctx, cancel := context.WithTimeout(context.Background(), pingTimeout)
		defer cancel()
		_ = im.tx.Rollback(ctx) // if this fails, the server rolls back when the connection is gone
		im.tx = nil
	}
	if im.conn != nil {
		im.conn.Release()
		im.conn = nil
	}
	return im.log.Close()
}
