package takeover

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"

	"github.com/keelson-io/keelson/internal/storage/libpq"
	"github.com/keelson-io/keelson/internal/storage/sqllog"
)

const fencedName = sqllog.KineFencedName

// dialect has the statements about kine's table that differ between databases.
type dialect struct {
	columns string // lists the columns of the table that its parameter names; none if it is missing
	create  string // creates a fenced table; kine adds missing indexes itself, except on MySQL

	// definition, if set, selects the definition of the column that fence and unfence rename.
	// It is appended to them.
	definition     string
	fence, unfence string

	triggers string // if set, counts the triggers on the table
	views    string // if set, names a view that would make unfence fail, or selects no row

	patience string // if set, turns off the server's time limits for a transaction

	override string // lets an INSERT set an id that is GENERATED ALWAYS

	numbered bool // parameters are $1, $2 and so on
}

// selectSequence finds the sequence in the default of kine's id. A table that was rebuilt with LIKE does not own it.
const selectSequence = `SELECT refobjid::regclass FROM pg_attrdef d JOIN pg_attribute ON attrelid = adrelid AND attnum = adnum
	JOIN pg_depend ON classid = 'pg_attrdef'::regclass AND objid = d.oid AND refclassid = 'pg_class'::regclass AND refobjid <> adrelid
	WHERE adrelid = 'kine'::regclass AND attname = 'id'`

// The additional column makes Kamaji's move fail: it copies the stale rows by position.
var postgresDialect = dialect{
	columns: `SELECT attname FROM pg_attribute WHERE attrelid = to_regclass($1::text) AND attnum > 0 AND NOT attisdropped`,
	create: `CREATE TABLE IF NOT EXISTS kine (id BIGSERIAL PRIMARY KEY, ` + fencedName + ` text COLLATE "C", created integer, deleted integer,
		create_revision bigint, prev_revision bigint, lease integer, value bytea, old_value bytea, stale boolean)`,
	fence: `SET LOCAL lock_timeout = '5s'; ALTER TABLE kine RENAME name TO ` + fencedName + `; ALTER TABLE kine ADD stale boolean`,
	unfence: `SET LOCAL lock_timeout = '5s'; ALTER TABLE kine RENAME ` + fencedName + ` TO name; ALTER TABLE kine DROP stale;
		SELECT setval(COALESCE((` + selectSequence + `), pg_get_serial_sequence('kine', 'id')::regclass), MAX(id)) FROM kine`,
	triggers: `SELECT COUNT(*) FROM pg_trigger WHERE tgrelid = to_regclass('kine') AND NOT tgisinternal`,
	views: `SELECT ev_class::regclass::text FROM pg_rewrite r JOIN pg_depend ON classid = 'pg_rewrite'::regclass AND objid = r.oid
		JOIN pg_attribute ON attrelid = refobjid AND attnum = refobjsubid
		WHERE attrelid = to_regclass('kine') AND attname = 'stale' AND rulename = '_RETURN'`,
	patience: libpq.SetPatience,
	override: "OVERRIDING SYSTEM VALUE",
	numbered: true,
}

var mysqlDialect = dialect{
	columns: `SELECT column_name FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name = ?`,
	create: `CREATE TABLE IF NOT EXISTS kine (id BIGINT UNSIGNED AUTO_INCREMENT PRIMARY KEY, ` + fencedName + ` VARCHAR(630) CHARACTER SET ascii,
		created INTEGER, deleted INTEGER, create_revision BIGINT UNSIGNED, prev_revision BIGINT UNSIGNED, lease INTEGER,
		value MEDIUMBLOB, old_value MEDIUMBLOB,
		KEY kine_name_index (` + fencedName + `), KEY kine_name_id_index (` + fencedName + `, id), KEY kine_id_deleted_index (id, deleted),
		KEY kine_prev_revision_index (prev_revision), UNIQUE KEY kine_name_prev_revision_uindex (` + fencedName + `, prev_revision)) ENGINE=InnoDB`,
	// MySQL 5.7 has no RENAME COLUMN.
	definition: `SELECT CONCAT_WS(' ', column_type, CONCAT('CHARACTER SET ', character_set_name, ' COLLATE ', collation_name))
		FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name = 'kine' AND column_name IN ('name', '` + fencedName + `')`,
	triggers: `SELECT COUNT(*) FROM information_schema.triggers WHERE event_object_schema = DATABASE() AND event_object_table = 'kine'`,
	// ALGORITHM overrides MariaDB's alter_algorithm.
	fence:   `ALTER TABLE kine ALGORITHM = DEFAULT, CHANGE name ` + fencedName + ` `,
	unfence: `ALTER TABLE kine ALGORITHM = DEFAULT, AUTO_INCREMENT = 1, CHANGE ` + fencedName + ` name `, // continues after the highest id: a gap stalls kine's watches
}

var sqliteDialect = dialect{
	columns: `SELECT name FROM pragma_table_info(?)`,
	create: `CREATE TABLE IF NOT EXISTS kine (id INTEGER PRIMARY KEY AUTOINCREMENT, ` + fencedName + ` TEXT, created INTEGER, deleted INTEGER,
		create_revision INTEGER, prev_revision INTEGER, lease INTEGER, value BLOB, old_value BLOB)`,
	// Without the index, a starting kine fails while it creates it again. Otherwise, with
	// KINE_SCHEMA_MIGRATION, it would overwrite the table's definition and make the file unreadable.
	fence:   `BEGIN IMMEDIATE; ALTER TABLE kine RENAME name TO ` + fencedName + `; DROP INDEX IF EXISTS kine_name_index; COMMIT`,
	unfence: `ALTER TABLE kine RENAME ` + fencedName + ` TO name`,
}

func (d *dialect) insertRows() string {
	return `INSERT INTO kine (id, ` + fencedName + `, created, deleted, create_revision, prev_revision, lease, value) ` + d.override + ` VALUES `
}

type tableState int

const (
	missing tableState = iota
	open               // kine can use it
	fenced
	replaced // its file is the notice
)

// table is kine's table.
type table struct {
	db  *sql.DB
	sql *dialect
}

func (t *table) columns(ctx context.Context, table string) (names []string, err error) {
	rows, err := t.db.QueryContext(ctx, t.sql.columns, table)
	if err != nil {
		return nil, err
	}
	defer func() { _ = rows.Close() }() // rows.Err returns the same error
	for rows.Next() {
		var name string
		if err := rows.Scan(&name); err != nil {
			return nil, err
		}
		names = append(names, name)
	}
	return names, rows.Err()
}

// change runs statements that change the state, each as one step.
func (t *table) change(ctx context.Context, statements ...string) error {
	for _, statement := range statements {
		if _, err := t.db.ExecContext(ctx, statement); step(err) != nil {
			return err
		}
	}
	return nil
}

func (t *table) state(ctx context.Context) (tableState, error) {
	names, err := t.columns(ctx, "kine")
	switch {
	case err != nil || len(names) == 0:
		return missing, err
	case slices.Contains(names, fencedName):
		return fenced, nil
	}
	return open, nil
}

// create creates a fenced table unless there is a table. Without one, a kine that starts
// later would create its own and serve it, empty.
func (t *table) create(ctx context.Context) error {
	if err := t.change(ctx, t.sql.create); err != nil {
		return fmt.Errorf("create the table kine: %w", err)
	}
	return nil
}

func (t *table) empty(ctx context.Context) (bool, error) {
	var newest sql.NullInt64
	err := t.db.QueryRowContext(ctx, `SELECT MAX(id) FROM kine`).Scan(&newest)
	return !newest.Valid, err
}

// seed gives an empty fenced table the row that kine writes first.
func (t *table) seed(ctx context.Context) error {
	if empty, err := t.empty(ctx); err != nil || !empty {
		return err
	}
	return t.change(ctx, t.sql.insertRows()+`(1, 'compact_rev_key', 1, 0, 0, 0, 0, '')`)
}

// checkViews refuses a table that cannot be unfenced because of a view.
func (t *table) checkViews(ctx context.Context) error {
	if t.sql.views == "" {
		return nil
	}
	var view string
	switch err := t.db.QueryRowContext(ctx, t.sql.views).Scan(&view); {
	case errors.Is(err, sql.ErrNoRows):
		return nil
	case err != nil:
		return err
	}
	return refusef("a view uses the column stale of kine's table, which the export removes: drop the view %s, and create it again afterwards", view)
}

func (t *table) fence(ctx context.Context) error   { return t.alter(ctx, t.sql.fence) }
func (t *table) unfence(ctx context.Context) error { return t.alter(ctx, t.sql.unfence) }

func (t *table) alter(ctx context.Context, statement string) error {
	var definition string
	var err error
	if t.sql.definition != "" {
		err = t.db.QueryRowContext(ctx, t.sql.definition).Scan(&definition)
	}
	if err == nil {
		_, err = t.db.ExecContext(ctx, statement+definition)
	}
	if step(err) != nil {
		return fmt.Errorf("alter the table kine: %w", err)
	}
	return nil
}
