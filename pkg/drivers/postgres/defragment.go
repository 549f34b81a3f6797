package postgres

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/keelson-io/keelson/internal/eventlog"
)

const (
	vacuumLog = "VACUUM keelson.log"

	// selectMayVacuum returns whether this role may vacuum the log, and the log's owner. For
	// other roles the server skips the table and reports success, at best with a warning.
	selectMayVacuum = `SELECT pg_has_role(c.relowner, 'USAGE') OR pg_has_role(d.datdba, 'USAGE')
			OR CASE WHEN current_setting('server_version_num')::int >= 170000 THEN has_table_privilege(c.oid, 'MAINTAIN') ELSE false END,
			pg_get_userbyid(c.relowner)::text
		FROM pg_class c, pg_database d WHERE c.oid = 'keelson.log'::regclass AND d.datname = current_database()`

	// disableTimeouts applies to the session, because VACUUM cannot run in a transaction
	// block. Behind a pooler, which gives its clients made-up process ids, it does nothing:
	// the settings would leak to other clients.
	disableTimeouts = `SELECT set_config(name, '0', false)
		FROM unnest(ARRAY['statement_timeout', 'lock_timeout', 'transaction_timeout']) AS name
		WHERE current_setting(name, true) IS NOT NULL AND pg_backend_pid() = $1::bigint`
)

// Defragment implements eventlog.Log with VACUUM. It makes the space of deleted records
// free for new ones, and blocks nothing. The database returns space to the operating
// system only from the end of the table. VACUUM FULL could return more, but it would lock
// everybody out.
func (l *Log) Defragment(ctx context.Context, _ eventlog.Cleanup) error {
	if err := l.core.AcquireReader(ctx); err != nil {
		return err
	}
	defer l.core.ReleaseReader()
	if err := l.with(ctx, func(c *pgx.Conn) error { return l.vacuum(ctx, c) }); err != nil {
		return classify(err)
	}
	return l.core.MeasureSize(ctx)
}

// vacuum closes c if it has changed its settings, so that the pool discards it.
func (l *Log) vacuum(ctx context.Context, c *pgx.Conn) error {
	var allowed bool
	var owner string
	if err := c.QueryRow(ctx, l.qualify(selectMayVacuum)).Scan(&allowed, &owner); err != nil {
		return err
	}
	if !allowed {
		return fmt.Errorf("this role may not vacuum the log: as its owner %s, run: %s", owner, l.qualify(vacuumLog))
	}
	defer disconnect(c)
	if _, err := c.Exec(ctx, disableTimeouts, int64(c.PgConn().PID())); err != nil {
		return err
	}
	if _, err := c.Exec(ctx, l.qualify(vacuumLog)); err != nil {
		return fmt.Errorf("%s: %w", l.qualify(vacuumLog), err)
	}
	return nil
}
