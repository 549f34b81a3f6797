package postgres

import (
	"context"

	"github.com/jackc/pgx/v5"
)

const (
	selectHistoryTable = "SELECT CASE WHEN to_regclass('keelson.history') IS NULL THEN 0 ELSE 1 END"
	createHistoryTable = "CREATE TABLE IF NOT EXISTS keelson.history (name text PRIMARY KEY, origin text NOT NULL, data bytea NOT NULL)"
)

// createHistory adds the history's table to a schema of an earlier release, so that a role
// that cannot create tables can keep a history later. Only the history needs the table, and it
// reports its errors.
func (l *Log) createHistory(ctx context.Context, c *pgx.Conn) {
	var tables int
	err := c.QueryRow(ctx, inSchema(selectHistoryTable, l.set.schema)).Scan(&tables)
	if err == nil && tables == 0 {
		err = pgx.BeginTxFunc(ctx, c, writeTx(), func(tx pgx.Tx) error {
			_, err := tx.Exec(ctx, impatient+inSchema(createHistoryTable, l.set.schema), pgx.QueryExecModeSimpleProtocol)
			return err
		})
	}
	if err != nil {
		l.logger.WithError(err).Debug("cannot create the table for the history")
	}
}
