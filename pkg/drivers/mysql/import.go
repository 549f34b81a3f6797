package mysql

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/keelson-io/keelson/internal/snapshot/datalog"
	"github.com/keelson-io/keelson/internal/storage/sqllog"
)

const (
	selectInstances = "SELECT COUNT(*) FROM keelson_reader WHERE ABS(TIMESTAMPDIFF(SECOND, at, UTC_TIMESTAMP(6))) < ?"

	selectName = "SELECT name FROM keelson_name WHERE id = 1"
	updateName = "UPDATE keelson_name SET name = ? WHERE id = 1"

	updateReplaced = "UPDATE keelson_kept SET floor = ?, deleted = ?, freed = ? WHERE id = 1"
	unretire       = "UPDATE keelson_log SET fence = " + sqllog.Unretired + " WHERE seq = 0"
)

// The cluster ID is row 2 of keelson_name, so that an import can set it in its transaction.
// It is empty until the first server sets it. Tables without the row are from a release that
// stored no ID, and those releases ignore the row.
const (
	addClusterID    = "INSERT IGNORE INTO keelson_name VALUES (2, '')"
	selectClusterID = "SELECT (SELECT name FROM keelson_name WHERE id = 2)"
	updateClusterID = "REPLACE INTO keelson_name VALUES (2, ?)"
	initClusterID   = "UPDATE keelson_name SET name = ? WHERE id = 2 AND name = ''"
)

// Check implements datalog.Target.
func (t target) Check(ctx context.Context) error {
	err := t.check(ctx)
	for isCode(err, codeRebuilt) { // another server is creating the tables
		err = t.check(ctx)
	}
	return err
}

func (t target) check(ctx context.Context) error {
	c, err := openSnapshot(ctx, t.url, nil)
	switch {
	case errors.Is(err, ErrNoData), errors.Is(err, errNoVersion), errors.Is(err, errUnfinished):
		err = nil // Begin completes the tables, and checks again
	case err == nil && t.replace:
		err = c.closeLog()
	case err == nil:
		err = errors.Join(c.l.core.CheckEmpty(ctx, c), c.closeLog())
	}
	if err != nil {
		return err
	}
	return Place(t.url).judge(ctx, true).Refusal // a server that can be read may not be safe to write
}

// Begin implements datalog.Target. It creates missing tables before the transaction.
func (t target) Begin(ctx context.Context) (datalog.Import, error) {
	l, err := open(ctx, Options{URL: t.url, Logger: t.logger}, nil, true)
	if err != nil {
		return nil, err
	}
	if !l.set.named {
		l.logger.Warn(sqllog.UnnamedDatabase(l.set.database))
	}
	im, err := l.core.Import(ctx, t.replace, t.clusterID, t.name)
	if err != nil {
		return nil, err
	}
	return im, nil
}

// importTx implements sqllog.ImportTx.
type importTx struct {
	conn
	holdsMark bool // the transaction has deleted the mark, and has not tried to commit
}

func (p pool) BeginImport(ctx context.Context) (sqllog.ImportTx, error) {
	c, err := p.l.begin(ctx, "START TRANSACTION")
	if err != nil {
		return nil, err
	}
	return &importTx{conn: c}, nil
}

func (im *importTx) Clear(ctx context.Context, seq, bytes int64, name string) error {
	if err := im.execAll(ctx, "DELETE FROM keelson_log WHERE seq > 0", "DELETE FROM keelson_renewal", "DELETE FROM keelson_deadline", unretire,
		"SELECT 1 FROM keelson_lessor, keelson_reader LIMIT 0", // without these tables, no server could load the new data
	); err != nil {
		return err
	}
	if im.holdsMark = im.l.marked; im.holdsMark {
		if err := im.Exec(ctx, deleteMark); err != nil {
			return err
		}
	}
	// An incompletely loaded dump may lack these rows.
	if err := im.execAll(ctx, "INSERT IGNORE INTO keelson_kept VALUES (1, 0, 0, 0)", "INSERT IGNORE INTO keelson_name VALUES (1, '')"); err != nil {
		return err
	}
	if err := im.Exec(ctx, updateName, cmp.Or(name, newName())); err != nil {
		return err
	}
	return im.Exec(ctx, updateReplaced, seq, seq, bytes)
}

func (im *importTx) SetClusterID(ctx context.Context, id string) error {
	return im.Exec(ctx, updateClusterID, id)
}

func (im *importTx) Commit(ctx context.Context) error {
	im.holdsMark = false
	err := im.Exec(context.WithoutCancel(ctx), "COMMIT")
	if isCode(err, codeHookFailed) {
		return fmt.Errorf("the old and new data together may exceed group_replication_transaction_size_limit; the server's log has the cause: %w", err)
	}
	if err != nil {
		return err
	}
	if err := im.confirmCommit(context.WithoutCancel(ctx)); err != nil {
		return err
	}
	if err := im.Exec(ctx, historySQL.Clear); err != nil && !isCode(err, codeNoTable) {
		im.l.logger.WithError(err).Warn(sqllog.HistoryRemains)
	}
	return nil
}

func (im *importTx) Close() {
	im.rollback(context.Background())
	if im.holdsMark { // a canceled statement may have closed the transaction's connection
		_ = im.l.exec(context.Background(), changeMark, markAborted) // else the import counts as killed
	}
	im.close()
}
