package postgres

import (
	"context"

	"github.com/jackc/pgx/v5"
)

const (
	selectHistoryTable = "SELECT CASE WHEN to_regclass('keelson.history') IS NULL THEN 0 ELSE 1 END"
	createHistoryTable = "CREATE TABLE IF NOT EXISTS keelson.history (name text PRIMARY KEY, origin text NOT NULL, data bytea NOT NULL)"
)

// createHistory adds the tables for the history and for keelson status, so that a role that
// cannot create tables can use them later. Nothing else needs them, and their users report errors.
func (l *Log) createHistory(ctx context.Context, c *pgx.Conn) {
	l.createOptional(ctx, c, selectHistoryTable, createHistoryTable)
	l.createOptional(ctx, c, selectStatusTable, createStatusTable)
}

func (l *Log) createOptional(ctx context.Context, c *pgx.Conn, exists, create string) {
	var tables int
	err := c.QueryRow(ctx, inSchema(exists, l.set.schema)).Scan(&tables)
	if err == nil && tables == 0 {
		err = pgx.BeginTxFunc(ctx, c, writeTx(), func(tx pgx.Tx) error {
			_, err := tx.Exec(ctx, impatient+inSchema(create, l.set.schema), pgx.QueryExecModeSimpleProtocol)
			return err
		})
	}
	if err != nil {
		l.logger.WithError(err).Debug("cannot create an optional table")
	}
}
