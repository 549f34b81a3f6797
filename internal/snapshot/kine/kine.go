package kine

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/mvcc"
)

// ErrRunning: kine or k3s may be using the table. Its later writes would be missing. A lock
// or a session does not show which program holds it.
var ErrRunning = errors.New("a backup tool, a database client or kine is running")

// Source is kine's data. It sees one state of the table until it is closed, whatever is
// written meanwhile.
type Source struct {
	tx    *sql.Tx
	inUse bool // other programs used the table when it was opened
	state mvcc.State

	takenOver   bool  // see Options.TakenOver
	ignoresCase bool  // the database may take two spellings for one key
	lastID      int64 // a scan that ends before this row is incomplete

	// newest has, for each key, the revision of its newest version at or below the
	// compact revision. Only this one of them counts.
	newest map[string]int64

	// moved has the lease of each row that does not get the one that its TTL names.
	moved map[int64]int64

	check   func() error   // called after reading: checks that the data has not changed since it was opened
	release []func() error // in the order in which things were opened
}

var _ snapshot.Source = (*Source)(nil)

// State returns everything except the versions of keys.
func (s *Source) State() mvcc.State { return s.state }

// Close ends the transaction and removes what was copied.
func (s *Source) Close() error {
	err := closeAll(s.release)
	s.release = nil
	return err
}

// closeAll calls the functions, the last one first.
func closeAll(release []func() error) error {
	var errs []error
	for _, f := range slices.Backward(release) {
		errs = append(errs, f())
	}
	return errors.Join(errs...)
}

// The statements are the same for all databases. Rows are read one at a time: no driver
// reads ahead more than a buffer.
const (
	selectNothing = `SELECT * FROM kine WHERE 1 = 0`
	selectCompact = `SELECT MAX(prev_revision) FROM kine WHERE name = 'compact_rev_key'`
	selectLastID  = `SELECT COALESCE(MAX(id), 0) FROM kine`
	selectNames   = `SELECT id, name, created, deleted, create_revision, prev_revision, lease, LENGTH(value) FROM kine ORDER BY id`
	selectRows    = `SELECT id, name, created, deleted, create_revision, prev_revision, lease, value FROM kine ORDER BY id`
)

// columns are the columns of kine's table in every release so far.
var columns = []string{"id", "name", "created", "deleted", "create_revision", "prev_revision", "lease", "value", "old_value"}

// takenOverName replaces the column name once keelson serves in kine's place.
const takenOverName = "name_taken_over_by_keelson"

var errTakenOver = fmt.Errorf("%w: keelson has taken over from kine here, so kine's data is stale: name keelson's data or its running server instead", snapshot.ErrInvalid)

var errNeverRun = fmt.Errorf("%w: kine has never run on its table kine: the row compact_rev_key is missing", snapshot.ErrInvalid)

// sql returns a statement with the table's name for the column name.
func (s *Source) sql(statement string) string {
	if s.takenOver {
		return strings.Replace(statement, "name", takenOverName, 1)
	}
	return statement
}

// load checks the table and reads what State returns.
func (s *Source) load(ctx context.Context) error {
	if err := s.checkTable(ctx); err != nil {
		return err
	}
	var compacted sql.NullInt64
	if err := s.tx.QueryRowContext(ctx, s.sql(selectCompact)).Scan(&compacted); err != nil {
		return fmt.Errorf("read the compact revision: %w", err)
	}
	if err := s.tx.QueryRowContext(ctx, selectLastID).Scan(&s.lastID); err != nil {
		return fmt.Errorf("read the newest revision: %w", err)
	}
	s.state = mvcc.State{Revision: max(compacted.Int64, 1), Compacted: compacted.Int64, InUse: s.inUse}
	s.newest = make(map[string]int64)
	leased := make(map[string]leasedRow) // the newest version of each key, if it has a lease
	var size sql.NullInt64
	kine := false
	r := row{}
	err := s.scan(ctx, selectNames, &r, &size, func() error {
		kine = kine || string(r.name) == compactKey
		// Compaction deletes only rows up to its own revision. So this is the newest
		// revision, even if its row is deleted.
		s.state.Revision = max(s.state.Revision, r.id)
		if r.internal() {
			return nil
		}
		switch {
		case r.id > s.state.Compacted:
			s.state.Records++
		case r.deleted && r.id < s.state.Compacted: // a watch may start at the compact revision
			delete(s.newest, string(r.name))
		default:
			s.newest[string(r.name)] = r.id
		}
		s.state.Bytes += int64(len(r.name)) + size.Int64
		if r.deleted || r.lease <= 0 {
			delete(leased, string(r.name))
		} else {
			leased[string(r.name)] = leasedRow{id: r.id, ttl: r.lease}
		}
		return nil
	})
	if err != nil {
		return err
	}
	switch {
	case !kine && s.state.Records > 0: // a kine that finds several such rows at its start may delete them all
		return fmt.Errorf("%w: the table kine lacks the row compact_rev_key: restart kine once, so that it adds the row", snapshot.ErrInvalid)
	case !kine:
		return errNeverRun
	}
	s.state.Records += int64(len(s.newest))
	s.state.Leases, s.moved = spread(slices.Collect(maps.Values(leased)))
	return nil
}

// checkTable refuses a table that does not belong to a known kine.
func (s *Source) checkTable(ctx context.Context) error {
	rows, err := s.tx.QueryContext(ctx, selectNothing)
	if err != nil {
		return fmt.Errorf("%w: no table kine can be read: %w", snapshot.ErrInvalid, err)
	}
	defer func() { _ = rows.Close() }() // it has no rows
	found, err := rows.Columns()
	if err != nil {
		return err
	}
	if slices.Contains(found, takenOverName) {
		if !s.takenOver {
			return errTakenOver
		}
		return rows.Err() // the columns were checked before the takeover
	}
	var missing, unknown []string
	for _, name := range columns {
		if !slices.Contains(found, name) {
			missing = append(missing, name)
		}
	}
	for _, name := range found {
		if !slices.Contains(columns, name) {
			unknown = append(unknown, name)
		}
	}
	switch {
	case len(missing) > 0:
		return fmt.Errorf("%w: the table kine does not belong to kine: it lacks the columns %s", snapshot.ErrInvalid, strings.Join(missing, ", "))
	case len(unknown) > 0:
		return fmt.Errorf("%w: the table kine belongs to a newer release of kine: keelson does not know its columns %s",
			snapshot.ErrInvalid, strings.Join(unknown, ", "))
	}
	return rows.Err()
}

// scan reads the rows of a statement. r gets the columns that all statements have, and
// last gets the last column.
func (s *Source) scan(ctx context.Context, statement string, r *row, last any, fn func() error) error {
	rows, err := s.tx.QueryContext(ctx, s.sql(statement))
	if err != nil {
		return fmt.Errorf("read the table kine: %w", err)
	}
	defer func() { _ = rows.Close() }() // rows.Err returns the same error
	var created, deleted, create, previous, lease sql.NullInt64
	var before int64
	live := spellings{}
	for rows.Next() {
		var name sql.RawBytes
		if err := rows.Scan(&r.id, &name, &created, &deleted, &create, &previous, &lease, last); err != nil {
			return fmt.Errorf("%w: the row after id %d of the table kine: %w", snapshot.ErrInvalid, before, err)
		}
		r.name = append(r.name[:0], name...)
		r.created, r.deleted = created.Int64 != 0, deleted.Int64 != 0
		r.create, r.previous, r.lease = create.Int64, previous.Int64, lease.Int64
		switch {
		case r.id <= before:
			return fmt.Errorf("%w: id %d follows %d in the table kine", snapshot.ErrInvalid, r.id, before)
		case len(r.name) == 0:
			return fmt.Errorf("%w: the row with id %d of the table kine has no name", snapshot.ErrInvalid, r.id)
		}
		before = r.id
		if s.ignoresCase {
			live.correct(r)
		}
		if err := fn(); err != nil {
			return err
		}
	}
	if err := rows.Err(); err != nil {
		return fmt.Errorf("read the table kine after id %d: %w", before, err)
	}
	if before < s.lastID {
		return fmt.Errorf("the table kine has rows up to id %d, but the database sent none after id %d: remove any limit on results, as in a proxy", s.lastID, before)
	}
	return nil
}

// Records calls fn with every version of every key, as [snapshot.Source] says.
func (s *Source) Records(ctx context.Context, fn func(*eventlog.Record) error) error {
	h := newHistory()
	var value sql.RawBytes
	r := row{}
	err := s.scan(ctx, selectRows, &r, &value, func() error {
		if r.internal() || r.id <= s.state.Compacted && s.newest[string(r.name)] != r.id {
			return nil
		}
		r.value, r.lease = value, cmp.Or(s.moved[r.id], r.lease)
		record := h.next(&r)
		if record == nil {
			return nil
		}
		return fn(record)
	})
	if err == nil && s.check != nil {
		err = s.check()
	}
	return err
}
