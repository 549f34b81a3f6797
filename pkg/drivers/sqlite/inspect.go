package sqlite

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/sqlitefile"
)

// seq is another name for rowid, unless the text of the schema is damaged.
const selectStored = "SELECT rowid, header, key, value, batch, revision FROM log WHERE rowid >= ? ORDER BY rowid LIMIT ?"

// Stored is a row as it is stored, whether it is right or wrong.
type Stored struct {
	eventlog.Row
	Revision int64 // the column revision; -1 if it is not a number
}

// Inspector shows the rows of a database, whether they are right or wrong, to code that
// looks for damage. It changes nothing, and is used by one goroutine.
type Inspector struct {
	path string
	lock *fileLock // nil: there is no lock file, so no server can have it open
	conn *conn
	made bool // the -shm file did not exist before

	index sqlitefile.Index
}

// Inspect opens the database in dir. Nobody else can open it meanwhile. The errors are
// ErrLocked, ErrForeign, ErrNewer, eventlog.ErrCorrupt, or those of the file system.
func Inspect(dir string) (*Inspector, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	in := &Inspector{path: filepath.Join(dir, layout.Database)}
	if _, err := os.Stat(in.path); err != nil {
		return nil, err
	}
	if in.lock, err = lockExisting(in.path + ".lock"); err != nil {
		return nil, fmt.Errorf("inspect %s: %w", in.path, err)
	}
	if err := in.open(); err != nil {
		return nil, errors.Join(fmt.Errorf("inspect %s: %w", in.path, classify(err)), in.Close())
	}
	return in, nil
}

func (in *Inspector) open() error {
	if err := checkLink(in.path); err != nil {
		return err
	}
	// Until it is rolled back, which needs a write, the database is inconsistent but not damaged.
	if info, err := os.Stat(in.path + "-journal"); err == nil && info.Size() > 0 {
		return fmt.Errorf("another program has left an unfinished transaction in %s-journal: start and stop keelson once to roll it back, and do not delete that file", layout.Database)
	}
	if err := checkFile(in.path); err != nil {
		return err
	}
	var err error
	if in.index, err = sqlitefile.ReadIndex(in.path); err != nil {
		return err
	}
	// SQLite need not open or create a WAL without frames. With a read-only index it could
	// not even read one: it would retry for ten seconds, and fail with "locking protocol".
	mode := "ro&immutable=1"
	if sqlitefile.MayHaveFrames(in.path + "-wal") {
		mode = "ro"
		if in.made = absent(in.path + "-shm"); !in.made {
			mode = "ro&readonly_shm=1" // the index is evidence of what the WAL has lost
		}
	}
	in.conn, err = openMode(mode, in.path, "PRAGMA cell_size_check=1", "PRAGMA query_only=1")
	return err
}

// CheckWAL returns an eventlog.ErrCorrupt if the WAL is damaged or missing: SQLite shows only
// what is before the damage. Do not use it for a database under a Raft log, whose WAL may be
// torn.
func (in *Inspector) CheckWAL() error {
	if err := sqlitefile.CheckWAL(in.path, in.index); err != nil {
		return asDamage(err)
	}
	return in.checkStale()
}

// asDamage makes an ErrCorrupt of a missing file.
func asDamage(err error) error {
	if errors.Is(err, sqlitefile.ErrMissing) {
		return fmt.Errorf("%w: %w", eventlog.ErrCorrupt, err)
	}
	return err
}

// CheckVacuum returns an ErrForeign if Open refuses the file for its auto_vacuum.
func (in *Inspector) CheckVacuum() error { return checkVacuum(in.conn) }

// Journal returns how many batches the journal has after position, where the database
// ends. An eventlog.ErrCorrupt means that the journal is damaged or missing.
func (in *Inspector) Journal(position eventlog.Position) (batches int, err error) {
	version, err := in.conn.int("PRAGMA user_version")
	if err != nil {
		return 0, classify(err)
	}
	j, err := readJournal(in.path+journalSuffix, version, int64(position))
	if err != nil {
		return 0, asDamage(err)
	}
	return len(j.Batches), nil
}

// Integrity calls fn with each problem that SQLite finds in the file, up to limit.
func (in *Inspector) Integrity(ctx context.Context, limit int, fn func(string)) error {
	// A server would try to create the tables again.
	if version, err := in.conn.int("PRAGMA user_version"); err == nil && sqlitefile.Schema(version) == 0 {
		if tables, _ := in.conn.int("SELECT count(*) FROM sqlite_schema"); tables > 0 {
			fn("the header has no schema version")
		}
	}
	// SQLite accepts any words as the type of a column.
	if n, err := in.conn.int("SELECT count(*) FROM pragma_table_info('log') WHERE name = 'seq' AND pk = 0"); err == nil && n > 0 {
		fn("seq is not the primary key of the table log")
	}
	err := in.conn.queryContext(ctx, func(r row) error {
		text, _ := r[0].(string)
		for line := range strings.Lines(text) {
			if line = strings.TrimSpace(line); line != "ok" && !strings.HasPrefix(line, "***") {
				fn(line)
			}
		}
		return nil
	}, fmt.Sprintf("PRAGMA integrity_check(%d)", limit)) // a PRAGMA has no parameters
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return classify(err)
}

// Newest returns the seq of the last row; 0 if there is none.
func (in *Inspector) Newest() (int64, error) {
	newest, err := in.conn.int("SELECT max(rowid) FROM log")
	return newest, classify(err)
}

// Kept returns the row of kept: the highest deleted seq, the number of deleted records,
// and the newest main revision at the last deletion. With an eventlog.ErrCorrupt it
// returns the stored values.
func (in *Inspector) Kept() (floor, deleted, revision int64, err error) {
	version, err := in.conn.int("PRAGMA user_version")
	if err != nil {
		return 0, 0, 0, classify(err)
	}
	if version < keptVersion { // an Inspector does not migrate
		v, err := in.conn.ints(selectKept)
		if err != nil {
			return 0, 0, 0, classify(err)
		}
		return v[0], v[1], v[2], nil
	}
	k, err := readKept(in.conn)
	return k.floor, k.deleted, k.revision, classify(err)
}

// Rows calls fn with up to limit rows, in order, beginning with seq from. It returns an
// ErrCorrupt or ErrFailed after the rows that could be read.
func (in *Inspector) Rows(ctx context.Context, from int64, limit int, fn func(*Stored) error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	return classify(in.conn.query(func(r row) error {
		s := Stored{Row: rowOf(r), Revision: -1}
		if n, ok := r[5].(int64); ok {
			s.Revision = n
		}
		return fn(&s)
	}, selectStored, from, int64(limit)))
}

// Damage reports whether err says that a part of the file cannot be read.
func Damage(err error) bool {
	return errors.Is(err, eventlog.ErrCorrupt) || errors.Is(err, eventlog.ErrFailed)
}

// Close lets others open the database.
func (in *Inspector) Close() error {
	var errs []error
	if in.conn != nil {
		errs = append(errs, in.conn.close())
	}
	if in.made {
		if err := os.Remove(in.path + "-shm"); !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	return errors.Join(append(errs, in.lock.release())...)
}
