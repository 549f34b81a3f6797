package postgres

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"
)

// migrations[i] brings a schema from version i to i+1. A released migration never
// changes; new ones are added.
var migrations = []string{
	// The first record of a batch has the batch id with a checksum; the others have NULL.
	// So log_position has one entry per batch. header is made by eventlog.AppendHeader.
	// value is NULL unless the record is a put. revision repeats the main revision of the
	// header, for people.
	//
	// head and kept have one row each. Every Append changes head. It has no index but the
	// key, and free space on its page, so that the new version of the row stays on the
	// page (HOT). Compact changes kept: floor is the highest deleted seq, deleted the
	// number of deleted records, freed their bytes. Above floor the seqs have no gaps,
	// and the log has (head.seq - deleted) rows. For lessor and renewal see lessor.go,
	// for reader see readers.go.
	`CREATE TABLE keelson.log (
		seq      bigint PRIMARY KEY,
		position bigint NOT NULL,
		revision bigint NOT NULL,
		batch    bytea,
		header   bytea NOT NULL,
		key      bytea,
		value    bytea
	);
	CREATE UNIQUE INDEX log_position ON keelson.log (position) WHERE batch IS NOT NULL;
	CREATE TABLE keelson.head (
		id       int PRIMARY KEY CHECK (id = 1),
		position bigint NOT NULL,
		seq      bigint NOT NULL,
		revision bigint NOT NULL,
		batch    bytea NOT NULL,
		bytes    bigint NOT NULL,
		epoch    bigint NOT NULL,
		fence    bigint NOT NULL
	) WITH (fillfactor = 10);
	INSERT INTO keelson.head VALUES (1, 0, 0, 0, '', 0, 1, 1);
	CREATE TABLE keelson.kept (
		id       int PRIMARY KEY CHECK (id = 1),
		floor    bigint NOT NULL,
		deleted  bigint NOT NULL,
		freed    bigint NOT NULL
	) WITH (fillfactor = 10);
	INSERT INTO keelson.kept VALUES (1, 0, 0, 0);
	CREATE TABLE keelson.lessor (
		id       int PRIMARY KEY CHECK (id = 1),
		holder   text NOT NULL,
		until    timestamptz NOT NULL
	) WITH (fillfactor = 10);
	INSERT INTO keelson.lessor VALUES (1, '', now());
	CREATE TABLE keelson.renewal (
		lease    bigint PRIMARY KEY,
		until    timestamptz NOT NULL,
		expired  boolean NOT NULL
	) WITH (fillfactor = 50);
	CREATE TABLE keelson.reader (
		instance text PRIMARY KEY,
		seq      bigint NOT NULL,
		at       timestamptz NOT NULL
	) WITH (fillfactor = 50);
	CREATE VIEW keelson.live AS
		SELECT encode(key, 'escape') AS key, revision, value
		FROM keelson.log
		WHERE seq IN (SELECT max(seq) FROM keelson.log WHERE key IS NOT NULL GROUP BY key)
			AND value IS NOT NULL
		ORDER BY log.key;`,
	// Deadlines that the lessor shows to other instances: see lessor.go.
	`CREATE TABLE keelson.deadline (
		lease    bigint PRIMARY KEY,
		until    timestamptz NOT NULL
	) WITH (fillfactor = 50);`,
	// The name of the data, which its backups have in theirs: see Name. md5 would fail
	// where OpenSSL is in FIPS mode.
	`CREATE TABLE keelson.name (
		id       int PRIMARY KEY CHECK (id = 1),
		name     text NOT NULL
	);
	INSERT INTO keelson.name VALUES (1, substr(replace(gen_random_uuid()::text, '-', ''), 1, 16));`,
}

// replaceLive corrects the view of the first migration, which takes a record of a user or
// role for a deletion of the key with the same bytes. The second byte of a header is the
// kind: 1 is a put, 2 a delete. keelson never reads the view, so this is no new schema
// version, and older releases still open the schema. Without the barrier, a reader's
// conditions also run on deleted and overwritten values, and their errors quote them.
const (
	replaceLive = "CREATE OR REPLACE VIEW keelson.live WITH (security_barrier) AS " +
		"SELECT encode(key, 'escape') AS key, revision, value FROM keelson.log " +
		"WHERE seq IN (SELECT max(seq) FROM keelson.log WHERE get_byte(header, 1) IN (1, 2) GROUP BY key) " +
		"AND value IS NOT NULL ORDER BY log.key"

	selectOldLive = "SELECT count(*) FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace " +
		"WHERE nspname = $1 AND relname = 'live' AND relkind = 'v' " +
		"AND (pg_get_viewdef(c.oid) NOT LIKE '%header%' OR coalesce(reloptions::text, '') NOT LIKE '%security_barrier=true%')"

	// Neither a reader of the view nor a missing standby may hold up the start.
	impatient = "SET LOCAL lock_timeout = '500ms'; SET LOCAL synchronous_commit = local; "
)

// tuning is tried after the migrations; a database without these settings works, too.
// Compactions leave many dead rows in the log at once. In head, dead rows appear all the
// time.
const tuning = `ALTER TABLE keelson.log SET (
		autovacuum_vacuum_scale_factor = 0.05, autovacuum_analyze_scale_factor = 0.1,
		toast.autovacuum_vacuum_scale_factor = 0.05);
	ALTER TABLE keelson.head SET (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 2000);
	ALTER TABLE keelson.kept SET (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 2000);`

const (
	selectSchema  = "SELECT count(*) FROM pg_namespace WHERE nspname = $1"
	selectTable   = "SELECT count(*) FROM pg_tables WHERE schemaname = $1 AND tablename = 'version'"
	selectVersion = "SELECT (SELECT version FROM keelson.version WHERE id = 1), to_regclass('keelson.head') IS NOT NULL"
	lockSchema    = "SELECT pg_advisory_xact_lock($1)"
	createSchema  = "CREATE SCHEMA "
	createVersion = "CREATE TABLE keelson.version (id int PRIMARY KEY CHECK (id = 1), version int NOT NULL); INSERT INTO keelson.version VALUES (1, 0)"
	updateVersion = "UPDATE keelson.version SET version = $1"
)

// qualify is inSchema with ownMark and a cache. Statements are constants that name the default schema.
func (l *Log) qualify(sql string) string {
	qualified, ok := l.statements.Load(sql)
	if !ok {
		qualified, _ = l.statements.LoadOrStore(sql, ownMark+inSchema(sql, l.set.schema))
	}
	return qualified.(string)
}

// inSchema returns sql with the log's schema instead of the default one.
func inSchema(sql, schema string) string {
	return strings.ReplaceAll(sql, defaultSchema+".", pgx.Identifier{schema}.Sanitize()+".")
}

// migrate brings the schema to the newest version. Instances that start at the same time
// wait for each other.
func (l *Log) migrate(ctx context.Context, c *pgx.Conn) error {
	version, err := l.version(ctx, c)
	if err != nil {
		return err
	}
	if version < len(migrations) { // otherwise it needs no right to create anything
		if err := pgx.BeginTxFunc(ctx, c, writeTx(), func(tx pgx.Tx) error { return l.migrateIn(ctx, tx) }); err != nil {
			return err
		}
		l.tune(ctx, c)
	}
	optional := impatientConn{conn{c, l}}
	l.updateLive(ctx, optional)
	l.core.CreateOptional(ctx, optional, selectHistoryTable, createHistoryTable)
	l.core.CreateOptional(ctx, optional, selectStatusTable, createStatusTable)
	return nil
}

// impatientConn is for changes of the schema that the server works without.
type impatientConn struct{ conn }

func (c impatientConn) Exec(ctx context.Context, sql string, _ ...any) error {
	return c.Transaction(ctx, func() error { return c.conn.Exec(ctx, impatient+sql, pgx.QueryExecModeSimpleProtocol) })
}

// migrateIn migrates in a transaction.
func (l *Log) migrateIn(ctx context.Context, tx pgx.Tx) error {
	if _, err := tx.Exec(ctx, ownMark+lockSchema, advisoryLock("keelson/"+l.set.schema)); err != nil {
		return err
	}
	version, err := l.version(ctx, tx.Conn())
	if err != nil || version == len(migrations) {
		return err
	}
	return l.migrateFrom(ctx, tx, version)
}

// tune applies the settings in tuning to new tables.
func (l *Log) tune(ctx context.Context, c *pgx.Conn) {
	if isCockroach(c) {
		return
	}
	if _, err := c.Exec(ctx, l.qualify(tuning), pgx.QueryExecModeSimpleProtocol); err != nil {
		l.logger.WithError(err).Info("cannot set autovacuum for the tables; they keep the database's defaults")
	}
}

// updateLive runs replaceLive if the schema has the old view. The server works without it.
func (l *Log) updateLive(ctx context.Context, c impatientConn) {
	var old int
	err := c.QueryRow(ctx, selectOldLive, l.set.schema).Scan(&old)
	if err == nil && old > 0 {
		err = c.Exec(ctx, replaceLive)
	}
	if err != nil {
		l.logger.WithError(err).WithField("sql", l.qualify(replaceLive)).
			Warn("cannot update the SQL view live, which may omit keys or reveal deleted values: run this statement as the owner of the view")
	}
}

// errPartial: a dump fills the table version last. The advice keeps the schema, which may
// hold other tables, and which keelson's role may not be allowed to create.
var errPartial = errors.New("postgres: the table version is empty, as after an interrupted restore: load the whole dump, or drop all of keelson's tables to start empty")

var errForeign = errors.New("postgres: the table version is not keelson's, or the table head is missing: if another program uses this schema, use another schema")

var errHidden = errors.New("postgres: row-level security hides the rows of the table version from this role: disable it on all of keelson's tables")

// whyNoVersion explains an empty table version. The advice of errPartial would destroy hidden data.
func (l *Log) whyNoVersion(ctx context.Context, q *pgx.Conn) error {
	var hidden bool
	if err := q.QueryRow(ctx, l.qualify("SELECT row_security_active('keelson.version')")).Scan(&hidden); err != nil {
		return err
	}
	if hidden {
		return errHidden
	}
	return errPartial
}

// version returns the version of the schema: 0 if it has no tables of keelson, -1 if the
// schema does not exist.
func (l *Log) version(ctx context.Context, q *pgx.Conn) (int, error) {
	var schemas, tables int
	if err := q.QueryRow(ctx, ownMark+selectSchema, l.set.schema).Scan(&schemas); err != nil || schemas == 0 {
		return -1, err
	}
	if err := q.QueryRow(ctx, ownMark+selectTable, l.set.schema).Scan(&tables); err != nil || tables == 0 {
		return 0, err
	}
	var version *int
	var hasHead bool
	switch err := q.QueryRow(ctx, l.qualify(selectVersion)).Scan(&version, &hasHead); {
	case isCode(err, codeNoColumn):
		return 0, errForeign
	case err != nil:
		return 0, err
	case version != nil && *version <= len(migrations):
		return *version, nil
	case !hasHead: // advice to drop or upgrade would be wrong
		return 0, errForeign
	case version == nil:
		return 0, l.whyNoVersion(ctx, q)
	}
	return 0, fmt.Errorf("%w: it has version %d, and this keelson supports versions up to %d", ErrNewer, *version, len(migrations))
}

func (l *Log) migrateFrom(ctx context.Context, tx pgx.Tx, version int) error {
	// Only the simple protocol accepts several statements in one string.
	exec := func(sql string) error {
		_, err := tx.Exec(ctx, inSchema(sql, l.set.schema), pgx.QueryExecModeSimpleProtocol)
		return err
	}
	if version <= 0 {
		if err := l.checkNoTables(ctx, tx.Conn()); err != nil {
			return err
		}
		if err := l.checkNewSchema(ctx, tx.Conn()); err != nil {
			return err
		}
	}
	if version < 0 {
		if err := exec(createSchema + pgx.Identifier{l.set.schema}.Sanitize()); err != nil {
			return fmt.Errorf("make the schema: %w", err)
		}
	}
	if version <= 0 {
		if err := exec(createVersion); err != nil {
			return fmt.Errorf("make the schema: %w", err)
		}
		version = 0
	} else if err := exec("SELECT fence FROM keelson.head"); err != nil {
		return fmt.Errorf("if the table version belongs to another program, use another schema: %w", err)
	}
	for i, step := range migrations[version:] {
		if err := exec(step); err != nil {
			return fmt.Errorf("migrate from schema version %d: %w", version+i, err)
		}
	}
	if version == 0 {
		if err := exec(replaceLive + "; " + addClusterID + "; " + createHistoryTable); err != nil {
			return fmt.Errorf("make the schema: %w", err)
		}
		if err := l.refuseDumps(ctx, tx.Conn()); err != nil {
			return fmt.Errorf("make the schema: %w", err)
		}
	}
	_, err := tx.Exec(ctx, l.qualify(updateVersion), len(migrations))
	return err
}

// fromTables selects keelson's tables. The schema may have tables of other programs.
func fromTables(schema string) string {
	return `FROM pg_class WHERE relname IN ('log', 'head', 'kept', 'lessor', 'renewal', 'reader', 'deadline', 'name', 'version', 'history')
		AND relnamespace = (SELECT oid FROM pg_namespace WHERE nspname = '` + schema + `')`
}

// selectUnlogged returns sqllog.SQL.Unsafe.
func selectUnlogged(schema string) string {
	return `SELECT coalesce(string_agg('ALTER TABLE "` + schema + `".' || relname::text || ' SET LOGGED', '; '), '') ` +
		fromTables(schema) + " AND relpersistence = 'u'"
}

// selectHidden returns sqllog.SQL.Hidden.
func selectHidden(schema string) string {
	return "SELECT coalesce(min(relname::text), '') " + fromTables(schema) + " AND row_security_active(oid)"
}

// selectUnindexed returns sqllog.SQL.Unindexed. pg_restore creates indexes last, and some
// migration tools omit them.
func selectUnindexed(schema string) string {
	table := `"` + schema + `".`
	return `SELECT statement FROM (
			SELECT name, true, 'ALTER TABLE ` + table + `' || name || ' ADD PRIMARY KEY (' || col || ')'
			FROM (VALUES ('log', 'seq'), ('head', 'id'), ('kept', 'id'), ('lessor', 'id'), ('renewal', 'lease'), ('reader', 'instance'),
				('deadline', 'lease'), ('name', 'id'), ('version', 'id'), ('history', 'name')) AS keys (name, col)
			UNION ALL SELECT 'log', false, 'CREATE UNIQUE INDEX ON ` + table + `log (position) WHERE batch IS NOT NULL'
		) AS wanted (name, is_primary, statement)
		JOIN pg_class t ON t.relname = wanted.name AND t.relnamespace = (SELECT oid FROM pg_namespace WHERE nspname = '` + schema + `')
		WHERE NOT EXISTS (SELECT 1 FROM pg_index WHERE indrelid = t.oid AND indisunique AND indisvalid AND indisprimary = is_primary)
		ORDER BY statement`
}
