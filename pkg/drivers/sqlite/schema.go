package sqlite

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/sqlitefile"
)

const (
	applicationID = sqlitefile.ApplicationID
	pageSize      = sqlitefile.PageSize
)

// migrations[i] brings a file from schema version i (PRAGMA user_version) to i+1. A
// released migration never changes; new ones are added. Package sqlitefile also knows
// the columns of log.
var migrations = []func(*conn) error{
	// The first record of a batch has the batch id with a checksum; the others have NULL.
	// With a separate table of batches, each commit would write one more page. header is
	// made by eventlog.AppendHeader. value is NULL unless the record is a put. revision
	// repeats the main revision of the header, for people.
	//
	// kept has one row: floor is the highest seq that compaction has deleted, deleted the
	// number of deleted records, and revision the newest main revision at that time.
	// Above floor the seqs have no gaps, and the log has (newest seq - deleted) rows. So
	// a lost row is always noticed.
	statements(`CREATE TABLE log (
		seq      INTEGER PRIMARY KEY,
		revision INTEGER NOT NULL,
		batch    BLOB,
		header   BLOB NOT NULL,
		key      BLOB,
		value    BLOB
	);
	CREATE TABLE kept (
		id       INTEGER PRIMARY KEY CHECK (id = 1),
		floor    INTEGER NOT NULL,
		deleted  INTEGER NOT NULL,
		revision INTEGER NOT NULL
	);
	INSERT INTO kept VALUES (1, 0, 0, 0);
	CREATE VIEW live AS
		SELECT CAST(key AS TEXT) AS key, revision, value
		FROM log
		WHERE seq IN (SELECT max(seq) FROM log WHERE key IS NOT NULL GROUP BY key)
			AND value IS NOT NULL
		ORDER BY log.key;`),
	// Without a checksum, damage to kept could look like a compaction or change the
	// revision.
	func(c *conn) error {
		if err := c.exec("ALTER TABLE kept ADD COLUMN crc INTEGER NOT NULL DEFAULT 0"); err != nil {
			return err
		}
		v, err := c.ints(selectKept)
		if err != nil {
			return err
		}
		return writeKept(c, kept{v[0], v[1], v[2]})
	},
}

// raisedVersion has the tables of the last migration. It keeps older releases from a node whose Raft log they cannot read.
// The next migration must be preceded by an empty one.
const raisedVersion = 3

// RaiseVersion sets the schema version to raisedVersion. It is as durable as a batch.
func (l *Log) RaiseVersion(ctx context.Context) error {
	if l.raised.Load() {
		return nil
	}
	if err := l.acquire(ctx); err != nil {
		return err
	}
	defer l.release()
	l.raised.Store(true)
	err := l.noteSpill(l.spill.noted, nil) // it writes the whole version
	l.raised.Store(err == nil)
	return err
}

// journaledVersion is added to the schema version while other files may have batches that the
// database file lacks (mark.go). So a release without a journal refuses the database, instead of
// missing them.
const journaledVersion = 100

// writeVersion sets the schema version, with the mark and the note of the spill.
func (l *Log) writeVersion(journaled, spilled bool) error {
	return l.writer.exec(fmt.Sprintf("PRAGMA user_version=%d", l.versionOf(journaled, spilled)))
}

func (l *Log) versionOf(journaled, spilled bool) int {
	version := len(migrations)
	if l.raised.Load() {
		version = raisedVersion
	}
	if journaled {
		version += journaledVersion
	}
	if spilled {
		version += sqlitefile.LazyVersion
	}
	return version
}

// statements returns a migration that only runs SQL.
func statements(sql string) func(*conn) error {
	return func(c *conn) error { return c.exec(sql) }
}

// migrate runs the missing migrations in one transaction.
func migrate(c *conn, steps []func(*conn) error) error {
	stored, err := c.int("PRAGMA user_version")
	if err != nil {
		return err
	}
	version := sqlitefile.Schema(stored)
	if supported := max(len(steps), raisedVersion); version > int64(supported) {
		return newer(version, supported)
	}
	if version >= int64(len(steps)) {
		return nil
	}
	if err := c.exec("BEGIN IMMEDIATE"); err != nil {
		return err
	}
	for i, step := range steps[version:] {
		if err := step(c); err != nil {
			return errors.Join(fmt.Errorf("migrate from schema version %d: %w", version+int64(i), err), c.exec("ROLLBACK"))
		}
	}
	// A PRAGMA has no parameters.
	if err := c.exec(fmt.Sprintf("PRAGMA user_version=%d", stored-version+int64(len(steps)))); err != nil {
		return errors.Join(err, c.exec("ROLLBACK"))
	}
	return c.exec("COMMIT")
}

// replaceLive corrects the view of the first migration, which takes a record of a user or
// role for a deletion of the key with the same bytes. The second byte of a header is the
// kind: 1 is a put, 2 a delete. keelson never reads the view, so this is no new schema
// version, and older releases still open the file.
const (
	replaceLive = "DROP VIEW live; " + createLive + ";"
	createLive  = `CREATE VIEW live AS
		SELECT CAST(key AS TEXT) AS key, revision, value
		FROM log
		WHERE seq IN (SELECT max(seq) FROM log WHERE substr(header, 2, 1) IN (x'01', x'02') GROUP BY key)
			AND value IS NOT NULL
		ORDER BY log.key`

	// Other text of the same length is damage. A user's own definition stays.
	selectWrongLive = `SELECT count(*) FROM sqlite_schema WHERE type = 'view' AND name = 'live'
		AND (instr(sql, 'WHERE key IS NOT NULL GROUP BY key') OR sql != ?1 AND octet_length(sql) = octet_length(?1))`
)

// updateLive runs replaceLive if the file has the old view or a damaged one. A full disk or
// another program's lock does not prevent the start.
func (l *Log) updateLive() error {
	old, err := l.writer.int(selectWrongLive, createLive)
	if err != nil || old == 0 {
		return err
	}
	err = l.diagnose(inTransaction(l.writer.conn, replaceLive))
	if err == nil || errors.Is(err, eventlog.ErrFailed) || errors.Is(err, eventlog.ErrCorrupt) {
		return err
	}
	l.logger.WithError(err).Warn("cannot update the SQL view live, which may omit keys; the next start tries again")
	return nil
}

// inTransaction runs several statements, all or none.
func inTransaction(c *conn, sql string) error {
	err := c.exec("BEGIN IMMEDIATE; " + sql + " COMMIT")
	if err != nil {
		_ = c.exec("ROLLBACK") // fails if SQLite has rolled back already
	}
	return err
}

// partSuffix ends the name of a database while it is being made. Such a file is not data:
// the next process that may write removes it.
const partSuffix = ".new"

// cutOff is the content of the database file while an import replaces a database: see
// Importer.install.
const cutOff = "The import or restore into this directory was cut off. Run it again.\n"

// begun is the content of the database file during an import where no database was.
// Without that file the directory would look new.
const begun = "The import or restore into this directory has not ended. Run it again.\n"

// create makes the database under another name. It renames the file when it is complete
// and durable, so that a file at path is always a complete database.
func create(path string) error {
	part := path + partSuffix
	if err := createPart(part); err != nil {
		return err
	}
	if err := durable.Sync(part); err != nil {
		return err
	}
	if err := os.Rename(part, path); err != nil {
		return err
	}
	return durable.Sync(filepath.Dir(path))
}

// createPart makes an empty database, which is not durable yet.
func createPart(part string) error {
	if err := removeDatabase(part); err != nil {
		return err
	}
	f, err := os.OpenFile(part, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	if err := f.Close(); err != nil {
		return err
	}
	c, err := openConn(part,
		fmt.Sprintf("PRAGMA page_size=%d", pageSize),
		"PRAGMA auto_vacuum=INCREMENTAL",
		"PRAGMA journal_mode=WAL",
		"PRAGMA synchronous=FULL",
		fmt.Sprintf("PRAGMA application_id=%d", applicationID),
	)
	if err != nil {
		return err
	}
	err = migrate(c, migrations)
	if err == nil {
		err = inTransaction(c, replaceLive+createCluster)
	}
	if err == nil {
		err = c.exec("PRAGMA wal_checkpoint(TRUNCATE)")
	}
	return errors.Join(err, c.close())
}

// removeDatabase removes the files of the database at path, as far as they exist.
func removeDatabase(path string) error {
	return remove(path, path+"-wal", path+"-shm", path+"-journal", path+journalSuffix)
}

// remove removes the files, as far as they exist.
func remove(paths ...string) error {
	for _, path := range paths {
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
