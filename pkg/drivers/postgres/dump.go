package postgres

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
)

// psql and pg_restore continue after errors. If keelson has already made its tables, a dump fails
// to replace the head, but adds its records to those of another store. A constraint prevents that.
//
// Every dump begins with these two settings. The constraint binds only the file that keelson has
// made, so a table that a dump has created, or that was truncated, accepts the rows.
const (
	selectFileNode = "SELECT pg_relation_filenode('keelson.%s')::bigint"
	refuseDump     = `ALTER TABLE keelson.%s ADD CONSTRAINT "stop keelson and drop its tables before you load a dump" CHECK (
		current_setting('check_function_bodies') = 'on' OR current_setting('search_path') <> '' OR pg_relation_filenode(tableoid) <> '%d') NOT VALID`
)

// refuseDumps protects new tables whose rows would change the store.
func (l *Log) refuseDumps(ctx context.Context, pg *pgx.Conn) error {
	if isCockroach(pg) || isYugabyte(pg.PgConn().ParameterStatus("server_version")) { // their tables have no files
		return nil
	}
	c := conn{pg, l}
	for _, table := range []string{"log", "renewal", "history"} {
		var file int64
		if err := c.QueryRow(ctx, fmt.Sprintf(selectFileNode, table), pgx.QueryExecModeExec).Scan(&file); err != nil {
			return err
		}
		if err := c.Exec(ctx, fmt.Sprintf(refuseDump, table, file)); err != nil {
			return err
		}
	}
	return nil
}
