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

	"github.com/keelson-io/keelson/pkg/eventlog"
	"github.com/keelson-io/keelson/pkg/snapshot"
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

// fill replaces the rows of the fenced table with the live keys of src, and runs last in the
// same transaction unless it is empty. It returns a line for the user.
//
// kine's table has one change per revision, so it cannot hold etcd's history. The table is
// marked as compacted instead. Each key keeps its revisions, except that of several keys that
// were written in one transaction, all but the first get a new mod revision.
func (t *table) fill(ctx context.Context, src snapshot.Source, opt Export, last string) (string, error) {
	state := src.State()
	live, err := t.sql.liveKeys(ctx, src, opt)
	if err != nil {
		return "", err
	}
	tx, err := t.db.BeginTx(ctx, nil)
	if err != nil {
		return "", err
	}
	defer func() { _ = tx.Rollback() }() // it does nothing after Commit
	if _, err := tx.ExecContext(ctx, `DELETE FROM kine`); err != nil {
		return "", err
	}
	w := &rowWriter{tx: tx, numbered: t.sql.numbered, newest: state.Revision, ttls: map[int64]int64{}}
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
		w.add(w.newest+1, compactKey, 1, 0, w.newest, 0, nil)
		err = w.flush(ctx)
	}
	if err == nil && last != "" {
		_, err = tx.ExecContext(ctx, last)
	}
	if err == nil {
		err = tx.Commit()
	}
	if myErr, ok := errors.AsType[*mysql.MySQLError](err); ok && myErr.Number == 1062 { // duplicate entry
		err = cmp.Or(refuseTwins(live), err)
	}
	if step(err) != nil {
		return "", fmt.Errorf("write the table kine: %w", err)
	}
	return fmt.Sprintf("kine can continue at revision %d, with %d keys and no older history", w.newest+1, len(live)), nil
}

// dryRun makes the checks of fill, and returns a line for the user.
func (d *dialect) dryRun(ctx context.Context, src snapshot.Source, opt Export) (string, error) {
	live, err := d.liveKeys(ctx, src, opt)
	if err == nil && d == &mysqlDialect {
		err = refuseTwins(live)
	}
	return fmt.Sprintf("the export would give kine %d keys and no older history; nothing was changed", len(live)), err
}

// liveKeys returns the newest revision of each key that exists. It refuses what kine cannot store.
func (d *dialect) liveKeys(ctx context.Context, src snapshot.Source, opt Export) (map[string]eventlog.Revision, error) {
	state := src.State()
	if users, roles := state.Auth.Accounts(); users+roles > 0 && !opt.WithoutAuth {
		return nil, refusef("the data has users or roles, and kine has no authentication: add --without-auth to leave them out")
	}
	live := map[string]eventlog.Revision{}
	err := src.Records(ctx, func(r *eventlog.Record) error {
		if r.Kind == eventlog.KindDelete {
			delete(live, string(r.Key))
		} else {
			live[string(r.Key)] = r.Revision
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	for key := range live {
		ascii := len(key) == utf8.RuneCountInString(key)
		if key == apiCompactKey || !utf8.ValidString(key) || strings.ContainsRune(key, 0) || d.maxKey > 0 && (!ascii || len(key) > d.maxKey) {
			return nil, refusef("kine cannot store the key %q in this database: delete the key first", key)
		}
	}
	return live, nil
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
	tx       *sql.Tx
	numbered bool
	ttls     map[int64]int64 // by lease; kine stores the TTL in place of a lease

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
	if w.numbered {
		nameParam, valueParam = "$"+strconv.Itoa(len(w.args)+1), "$"+strconv.Itoa(len(w.args)+2)
	}
	w.tuples = append(w.tuples, fmt.Sprintf("(%d, %s, %d, 0, %d, %d, %d, %s)", id, nameParam, created, createRevision, previous, ttl, valueParam))
	w.args = append(w.args, name, append([]byte{}, value...)) // a copy that is never nil
	w.bytes += len(name) + len(value)
}

func (w *rowWriter) flush(ctx context.Context) error {
	_, err := w.tx.ExecContext(ctx, insertRows+strings.Join(w.tuples, ", "), w.args...)
	w.tuples, w.args, w.bytes = w.tuples[:0], w.args[:0], 0
	return err
}
