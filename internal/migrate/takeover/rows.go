package takeover

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/snapshot"
)

// An INSERT ends with the row that reaches one of these limits.
const (
	insertMaxRows  = 200
	insertMaxBytes = 1 << 20
)

// kine has a row of its own named compactKey, and stores kube-apiserver's key of that name
// as apiCompactKey.
const (
	compactKey    = "compact_rev_key"
	apiCompactKey = "compact_rev_key_apiserver"
)

// selectRevision returns the revision of kine's table, or 0. It may be the compact revision, if
// compaction has deleted the newest row.
const selectRevision = `SELECT COALESCE(MAX(n), 0) FROM (SELECT MAX(id) AS n FROM kine UNION ALL SELECT MAX(prev_revision) FROM kine) AS newest`

// fill replaces the rows of the fenced table with the live keys of src. It returns a line for the user.
//
// kine's table has one change per revision, so it cannot hold etcd's history. The table is
// marked as compacted instead. Each key keeps its revisions, except that of several keys that
// were written in one transaction, all but the first get a new mod revision.
//
// other is the highest revision of any data outside the table that the export replaces.
func (t *table) fill(ctx context.Context, src snapshot.Source, other int64, opt Export) (string, error) {
	state := src.State()
	live, _, err := t.liveKeys(ctx, src, opt)
	if err != nil {
		return "", err
	}
	tx, err := t.db.BeginTx(ctx, nil)
	if err != nil {
		return "", err
	}
	defer func() { _ = tx.Rollback() }() // it does nothing after Commit
	if t.sql.patience != "" {
		if _, err := tx.ExecContext(ctx, t.sql.patience); err != nil {
			return "", err
		}
	}
	var old int64
	if err := tx.QueryRowContext(ctx, selectRevision).Scan(&old); err != nil {
		return "", fmt.Errorf("read the revision of the table kine: %w", err)
	}
	if _, err := tx.ExecContext(ctx, `DELETE FROM kine`); err != nil {
		return "", err
	}
	// A watcher of the replaced data resumes at the next revision, so that one counts as used.
	w := &rowWriter{tx: tx, sql: t.sql, newest: max(state.Revision, old+1, other+1), ttls: map[int64]int64{}}
	for _, l := range state.Leases {
		w.ttls[l.ID] = min(l.TTL, math.MaxInt32)
	}
	err = src.Records(ctx, func(r *eventlog.Record) error {
		if revision, ok := live[string(r.Key)]; !ok || revision != r.Revision {
			return nil
		}
		return w.addKey(ctx, r)
	})
	if err == nil { // the highest id is kine's revision, even if the last change was a deletion
		// kine lets a watch begin at the compact revision, so that must not be one of a client's.
		w.add(w.newest+1, compactKey, 1, 0, w.newest+1, 0, nil)
		err = w.flush(ctx)
	}
	if err == nil {
		err = tx.Commit()
	}
	if myErr, ok := errors.AsType[*mysql.MySQLError](err); ok && myErr.Number == 1062 { // duplicate entry
		err = cmp.Or(refuseTwins(live), err)
	}
	if unknownColumn(err) {
		err = fmt.Errorf("%w: if a trigger on the table uses the column name, drop the trigger, and create it again after the export", err)
	}
	if step(err) != nil {
		return "", fmt.Errorf("write the table kine: %w", err)
	}
	return fmt.Sprintf("kine can continue at revision %d, with %d keys and no older history", w.newest+1, len(live)), nil
}

func unknownColumn(err error) bool {
	myErr, isMySQL := errors.AsType[*mysql.MySQLError](err)
	pgErr, isPostgres := errors.AsType[*pgconn.PgError](err)
	return isMySQL && myErr.Number == 1054 || isPostgres && pgErr.Code == "42703"
}

// dryRun makes the checks of fill, and returns a line for the user. t.db is nil if there is no database yet.
func (t *table) dryRun(ctx context.Context, src snapshot.Source, opt Export) (string, error) {
	live, column, err := t.liveKeys(ctx, src, opt)
	if err == nil && column.ignoresCase {
		err = refuseTwins(live)
	}
	var triggers int
	if err == nil && t.db != nil && t.sql.triggers != "" {
		err = t.db.QueryRowContext(ctx, t.sql.triggers).Scan(&triggers)
	}
	said := fmt.Sprintf("the export would give kine %d keys and no older history; nothing was changed", len(live))
	if triggers > 0 {
		said += ". kine's table has triggers, which the export would fire: drop any that use the column name, and create them again afterwards"
	}
	return said, err
}

// liveKeys returns the newest revision of each key that exists. It refuses what kine cannot store.
func (t *table) liveKeys(ctx context.Context, src snapshot.Source, opt Export) (live map[string]eventlog.Revision, column nameColumn, err error) {
	state := src.State()
	if users, roles := state.Auth.Accounts(); users+roles > 0 && !opt.WithoutAuth {
		return nil, column, refusef("the data has users or roles, and kine has no authentication: add --without-auth to leave them out")
	}
	live = map[string]eventlog.Revision{}
	err = src.Records(ctx, func(r *eventlog.Record) error {
		if r.Kind == eventlog.KindDelete {
			delete(live, string(r.Key))
		} else {
			live[string(r.Key)] = r.Revision
		}
		return nil
	})
	if err == nil {
		column, err = t.nameColumn(ctx)
	}
	if err != nil {
		return nil, column, err
	}
	for key := range live {
		if key == apiCompactKey || !utf8.ValidString(key) || strings.ContainsRune(key, 0) {
			return nil, column, refusef("kine cannot store the key %q in this database: delete the key first", key)
		}
		if err := t.checkFit(ctx, column, key); err != nil {
			return nil, column, err
		}
	}
	return live, column, nil
}

// nameColumn describes the column that holds kine's keys. The zero value has no limits.
type nameColumn struct {
	length      int
	charset     string
	ignoresCase bool
}

// nameColumn asks the database, because older kine releases and administrators have chosen other definitions.
func (t *table) nameColumn(ctx context.Context) (nameColumn, error) {
	if t.sql == &postgresDialect && t.db != nil {
		var c nameColumn
		err := t.db.QueryRowContext(ctx, `SELECT GREATEST(MAX(atttypmod) - 4, 0) FROM pg_attribute
			WHERE attrelid = to_regclass('kine') AND attname IN ('name', '`+fencedName+`')`).Scan(&c.length) // n + 4 for varchar(n)
		return c, err
	}
	if t.sql != &mysqlDialect {
		return nameColumn{}, nil
	}
	c := nameColumn{630, "ascii", true} // as in mysqlDialect.create
	if t.db == nil {
		return c, nil
	}
	err := t.db.QueryRowContext(ctx, `SELECT character_maximum_length, COALESCE(character_set_name, 'utf8mb4'), COALESCE(RIGHT(collation_name, 3) = '_ci', 0)
		FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name = 'kine' AND column_name IN ('name', '`+fencedName+`')`).
		Scan(&c.length, &c.charset, &c.ignoresCase)
	if errors.Is(err, sql.ErrNoRows) {
		err = nil
	}
	return c, err
}

// postgresMaxKey is the longest key that fits into kine's indexes uncompressed. The INSERT cannot
// be left to fail: in a table that keelson has created, kine adds the indexes at its start.
const postgresMaxKey = 2676

func (t *table) checkPostgresFit(ctx context.Context, c nameColumn, key string) error {
	if len(key) > postgresMaxKey {
		return refusef("kine cannot store the key %q in this database, where a key has at most %d bytes: delete the key first", key, postgresMaxKey)
	}
	length := utf8.RuneCountInString(key)
	if length != len(key) && t.db != nil { // the encodings of the session and the database decide
		err := t.db.QueryRowContext(ctx, `SELECT char_length($1::text)`, key).Scan(&length)
		if pgErr, ok := errors.AsType[*pgconn.PgError](err); ok && strings.HasPrefix(pgErr.Code, "22") { // data exception
			return refusef("kine cannot store the key %q in the encoding of this database: delete the key first", key)
		}
		if err != nil {
			return err
		}
	}
	if c.length > 0 && length > c.length {
		return refusef("kine cannot store the key %q in this database, where a key has at most %d characters: delete the key first", key, c.length)
	}
	return nil
}

func (t *table) checkFit(ctx context.Context, c nameColumn, key string) error {
	if t.sql == &postgresDialect {
		return t.checkPostgresFit(ctx, c, key)
	}
	length := utf8.RuneCountInString(key)
	fits := length == len(key)
	if !fits && c.length > 0 && c.charset != "ascii" {
		query := `SELECT HEX(CONVERT(CONVERT(? USING ` + c.charset + `) USING utf8mb4)) = HEX(CONVERT(? USING utf8mb4))`
		if err := t.db.QueryRowContext(ctx, query, key, key).Scan(&fits); err != nil {
			return err
		}
	}
	if c.length == 0 || fits && length <= c.length {
		return nil
	}
	return refusef("kine cannot store the key %q in this database, where a key has at most %d characters of the character set %s: delete the key first",
		key, c.length, c.charset)
}

// refuseTwins names two keys that are equal in the default collation of kine's table on MySQL.
func refuseTwins(live map[string]eventlog.Revision) error {
	seen := map[string]string{}
	for key := range live {
		folded := strings.ToLower(strings.TrimRight(key, " "))
		if twin, ok := seen[folded]; ok {
			return refusef("kine cannot store both %q and %q in this database, which ignores case and trailing spaces: delete one of them first",
				min(key, twin), max(key, twin))
		}
		seen[folded] = key
	}
	return nil
}

// rowWriter inserts rows in batches.
type rowWriter struct {
	tx   *sql.Tx
	sql  *dialect
	ttls map[int64]int64 // by lease; kine stores the TTL in place of a lease

	newest   int64 // the highest revision in use
	previous int64 // the main revision of the last key

	tuples []string
	args   []any
	bytes  int
}

func (w *rowWriter) addKey(ctx context.Context, r *eventlog.Record) error {
	id := r.Revision.Main
	if id == w.previous {
		w.newest++
		id = w.newest
	}
	w.previous = r.Revision.Main
	name, value := string(r.Key), r.Value
	if name == compactKey {
		name, value = apiCompactKey, fmt.Appendf(nil, "%d|%s", r.Version, r.Value)
	}
	if id == r.CreateRevision {
		w.add(id, name, 1, 0, 0, w.ttls[r.Lease], value)
	} else {
		w.add(id, name, 0, r.CreateRevision, 0, w.ttls[r.Lease], value)
	}
	if len(w.tuples) < insertMaxRows && w.bytes < insertMaxBytes {
		return nil
	}
	return w.flush(ctx)
}

func (w *rowWriter) add(id int64, name string, created, createRevision, previous, ttl int64, value []byte) {
	nameParam, valueParam := "?", "?"
	if w.sql.numbered {
		nameParam, valueParam = "$"+strconv.Itoa(len(w.args)+1), "$"+strconv.Itoa(len(w.args)+2)
	}
	w.tuples = append(w.tuples, fmt.Sprintf("(%d, %s, %d, 0, %d, %d, %d, %s)", id, nameParam, created, createRevision, previous, ttl, valueParam))
	w.args = append(w.args, name, append([]byte{}, value...)) // a copy that is never nil
	w.bytes += len(name) + len(value)
}

func (w *rowWriter) flush(ctx context.Context) error {
	_, err := w.tx.ExecContext(ctx, w.sql.insertRows()+strings.Join(w.tuples, ", "), w.args...)
	w.tuples, w.args, w.bytes = w.tuples[:0], w.args[:0], 0
	return err
}
