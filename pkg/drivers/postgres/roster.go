package postgres

import (
	"github.com/keelson-io/keelson/internal/storage/sqllog"
)

const (
	selectStatusTable = "SELECT CASE WHEN to_regclass('keelson.status') IS NULL THEN 0 ELSE 1 END"
	createStatusTable = "CREATE TABLE IF NOT EXISTS keelson.status (instance text PRIMARY KEY, facts bytea NOT NULL, at timestamptz NOT NULL)"

	putStatus = `INSERT INTO keelson.status VALUES ($1, $2, now())
		ON CONFLICT (instance) DO UPDATE SET facts = excluded.facts, at = excluded.at RETURNING `
)

var rosterSQL = sqllog.RosterSQL{
	Reports: `SELECT r.instance, greatest(0, h.seq - r.seq), extract(epoch FROM now() - r.at)::double precision, l.holder = r.instance AND l.until > now()
		FROM keelson.reader r, keelson.head h, keelson.lessor l WHERE r.at > now() - interval '1 hour'`,
	Facts:  "SELECT instance, facts FROM keelson.status",
	Notes:  "SELECT facts FROM keelson.status WHERE instance LIKE $1 AND instance <> $2 AND abs(extract(epoch FROM now() - at)) < $3::float8",
	Create: impatient + createStatusTable,
	Put:    putStatus + unawaited,
	// Naming all columns makes it fail on another program's table of this name.
	Prune: "DELETE FROM keelson.status WHERE at < now() - interval '1 hour' RETURNING instance, facts IS NULL, " + unawaited,
}
