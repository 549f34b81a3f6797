package postgres

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/sqllog"
	"github.com/keelson-io/keelson/internal/storage/sqllog/heartbeat"
)

const (
	selectInstances = `SELECT count(*) FROM keelson.reader
		WHERE at > now() - $1 * interval '1 second' AND at < now() + $1 * interval '1 second'`

	selectName = "SELECT name FROM keelson.name WHERE id = 1"
	updateKept = "UPDATE keelson.kept SET floor = $1, deleted = $1, freed = $2 WHERE id = 1"
)

// The cluster ID is a column of the table name, so existing grants cover it. It is empty
// until the first server sets it. It is not a migration: a schema without it is from a
// release that stored no ID, and those releases ignore the column.
const (
	addClusterID    = "ALTER TABLE keelson.name ADD COLUMN cluster_id text NOT NULL DEFAULT ''"
	selectClusterID = "SELECT to_jsonb(n) ->> 'cluster_id' FROM keelson.name n WHERE id = 1" // NULL without the column
	updateClusterID = "UPDATE keelson.name SET cluster_id = $1 WHERE id = 1"
	initClusterID   = "UPDATE keelson.name SET cluster_id = $1 WHERE id = 1 AND cluster_id = ''"
)

// clearData deletes instead of truncating, which would disturb open snapshots.
var clearData = []string{
	"DELETE FROM keelson.log", "DELETE FROM keelson.renewal", "DELETE FROM keelson.deadline",
	"UPDATE keelson.head SET fence = " + sqllog.Unretired + " WHERE id = 1",
	"SELECT FROM keelson.lessor, keelson.reader LIMIT 0", // without these tables, no server could load the new data
	// An incompletely loaded dump may lack these rows.
	"INSERT INTO keelson.kept SELECT 1, 0, 0, 0 WHERE NOT EXISTS (SELECT FROM keelson.kept)",
	"INSERT INTO keelson.name (id, name) SELECT 1, '' WHERE NOT EXISTS (SELECT FROM keelson.name)",
}

const updateName = "UPDATE keelson.name SET name = coalesce(nullif($1, ''), substr(replace(gen_random_uuid()::text, '-', ''), 1, 16)) WHERE id = 1"

// ImportOptions are the options of NewImporter.
type ImportOptions struct {
	// URL is that of Options.
	URL string

	// Replace lets the import replace existing data, even while instances run on it.
	// Without it there must be neither data nor instances.
	Replace bool

	// ClusterID replaces the cluster ID of the schema unless it is 0.
	ClusterID uint64

	// Name is the new name of the data: 16 hexadecimal digits. If it is empty, the name is random.
	Name string

	// Logger is logrus's standard logger unless set.
	Logger *logrus.Entry
}

// Importer writes records as the data of a schema, all or nothing: in one transaction.
// The same transaction makes the schema if it does not exist.
// Running instances load the data again. Call Add for each record, then Finish or Abort.
type Importer struct{ *importer }

type importer = sqllog.Importer

// NewImporter begins an import, which Finish or Abort ends. It makes the schema if there
// is none. Appends of others wait until the import ends. The errors are ErrExists,
// errInUse, and those of Open.
func NewImporter(ctx context.Context, opt ImportOptions) (*Importer, error) {
	l, err := connect(ctx, Options{URL: opt.URL, Logger: opt.Logger}, nil)
	if err != nil {
		return nil, err
	}
	if l.set.ambiguous {
		return nil, errors.Join(errSearchPathImport, l.Close())
	}
	if c := l.set.pool.ConnConfig; l.set.url.Params["dbname"] == "" && c.Database == c.User {
		l.logger.Warn(sqllog.UnnamedDatabase(c.User))
	}
	im, err := l.core.Import(ctx, opt.Replace, opt.ClusterID, opt.Name)
	if err != nil {
		return nil, err
	}
	return &Importer{im}, nil
}

// CheckImport returns the errors of NewImporter that can be found without changing
// anything.
func CheckImport(ctx context.Context, opt ImportOptions) error {
	set, err := parseURL(opt.URL)
	if err != nil {
		return err
	}
	if set.ambiguous {
		return errSearchPathImport
	}
	c, err := set.connect(ctx)
	if err == nil {
		err = pgx.BeginTxFunc(ctx, c, snapshotTx(sqllog.ReadOnly, ""), func(pgx.Tx) error {
			if err := set.monitor.Latest().Refusal; err != nil {
				return err
			}
			l := newLog(set, Options{Logger: opt.Logger})
			if err := l.checkKine(ctx, c, true); err != nil {
				return err
			}
			if version, err := l.version(ctx, c); err != nil || version <= 0 || opt.Replace {
				return err
			}
			return l.core.CheckEmpty(ctx, conn{c, l})
		})
		disconnect(c)
	}
	if err != nil {
		return fmt.Errorf("import into %s: %w", set, classify(err))
	}
	return nil
}

// importTx implements sqllog.ImportTx.
type importTx struct {
	conn
	pooled  *pgxpool.Conn
	tx      pgx.Tx
	creates bool // tx creates the schema
}

func (p pool) BeginImport(ctx context.Context) (sqllog.ImportTx, error) {
	pooled, err := p.l.pool.Acquire(ctx)
	if err != nil {
		return nil, err
	}
	im := &importTx{conn: conn{pooled.Conn(), p.l}, pooled: pooled}
	if err := im.begin(ctx); err != nil {
		im.Close()
		return nil, err
	}
	return im, nil
}

// begin migrates an existing schema before the transaction, so that its users do not wait.
func (im *importTx) begin(ctx context.Context) error {
	if err := im.l.checkKine(ctx, im.pg, true); err != nil {
		return err
	}
	version, err := im.l.version(ctx, im.pg)
	if err != nil {
		return err
	}
	if im.creates = version <= 0 && !isCockroach(im.pg); !im.creates {
		if err := im.l.migrate(ctx, im.pg); err != nil {
			return err
		}
	}
	if im.tx, err = im.pg.BeginTx(ctx, writeTx()); err != nil {
		return err
	}
	if err := im.Exec(ctx, setPatience(heartbeat.Limit())); err != nil || !im.creates {
		return err
	}
	return im.l.migrateIn(ctx, im.tx)
}

func (im *importTx) Clear(ctx context.Context, seq, bytes int64, name string) error {
	for _, statement := range clearData {
		if err := im.Exec(ctx, statement); err != nil {
			return err
		}
	}
	if err := im.Exec(ctx, updateName, name); err != nil {
		return err
	}
	return im.Exec(ctx, updateKept, seq, bytes)
}

func (im *importTx) SetClusterID(ctx context.Context, id string) error {
	var text *string
	err := im.QueryRow(ctx, selectClusterID).Scan(&text)
	if err == nil && text == nil {
		err = im.Exec(ctx, addClusterID)
	}
	if err != nil {
		return err
	}
	return im.Exec(ctx, updateClusterID, id)
}

func (im *importTx) Commit(ctx context.Context) error {
	err := commit(im.pg, func() error { return im.tx.Commit(context.WithoutCancel(ctx)) })
	if _, ok := errors.AsType[*warnedError](err); ok {
		if err = im.l.core.RaiseGuard(ctx); err != nil {
			return fmt.Errorf("%w: the data is there, but may not be on the synchronous standby: %w", eventlog.ErrUnknown, err)
		}
	}
	if err != nil {
		return err
	}
	if im.creates {
		im.l.tune(ctx, im.pg)
	} else if err := im.Exec(ctx, clearHistory); err != nil && !isCode(err, codeNoTable) && !isCode(err, codeNoColumn) {
		im.l.logger.WithError(err).Warn(sqllog.HistoryRemains)
	}
	return nil
}

// Close relies on the pool, which discards a connection whose transaction is still open.
func (im *importTx) Close() { im.pooled.Release() }
