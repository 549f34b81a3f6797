package postgres

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"

	"github.com/keelson-io/keelson/internal/base/advice"
)

// A logical replica accepts writes, but its publisher never gets them.

// selectCatalogRights tells which of the two catalogs of subscriptions the role may read.
const selectCatalogRights = `SELECT has_table_privilege('pg_subscription_rel', 'SELECT'),
	has_column_privilege('pg_subscription', 'oid', 'SELECT') AND has_column_privilege('pg_subscription', 'subenabled', 'SELECT')`

// unfinished is the result of selectSubscriber while a table's first copy is incomplete.
const unfinished = "unfinished"

// selectSubscriber returns a query for the way to promote the database, or for "" if no subscription
// fills keelson's tables. rights is the row of selectCatalogRights.
func selectSubscriber(schema string, rights [][]byte) string {
	if string(rights[0]) != "t" {
		return "SELECT ''"
	}
	promotion := "'drop the subscription'" // it may be enabled
	if string(rights[1]) == "t" {
		promotion = "(SELECT 'run ALTER SUBSCRIPTION ' || quote_ident(subname) || ' DISABLE' FROM pg_subscription WHERE subenabled AND oid = srsubid)"
	}
	return "SELECT CASE WHEN bool_or(srsubstate NOT IN ('s', 'r')) THEN '" + unfinished + "' ELSE coalesce(min(" + promotion + "), '') END " +
		"FROM pg_subscription_rel WHERE srrelid IN (SELECT oid " + fromTables(schema) + ")"
}

// errSubscriber is not final: requests fail until the subscription ends, and the log survives.
var errSubscriber = errors.New("the database is a logical replica that still subscribes to keelson's tables")

// subscriberError returns the error for a result of selectSubscriber, or nil.
func subscriberError(promotion string) error {
	switch promotion {
	case "":
		return nil
	case unfinished:
		return advice.Hint(errSubscriber, ", and has not copied all of them: if keelson had already started here, it never will, "+
			"so check that the publisher has the current data, drop the subscription and the tables here, copy the schema with a dump, and subscribe again")
	}
	return advice.Hint(errSubscriber, ": use its publisher, or stop all servers there, let the replica catch up, and %s", promotion)
}

// promotion runs selectSubscriber.
func (s *settings) promotion(ctx context.Context, c *pgx.Conn) (how string, err error) {
	if isCockroach(c) {
		return "", nil
	}
	rights, err := c.PgConn().Exec(ctx, selectCatalogRights).ReadAll()
	if err == nil {
		err = c.QueryRow(ctx, selectSubscriber(s.schema, rights[0].Rows[0])).Scan(&how)
	}
	return how, err
}
