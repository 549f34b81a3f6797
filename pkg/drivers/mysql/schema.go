package mysql

import (
	"context"
	"crypto/rand"
	"database/sql"
	"encoding/hex"
	"errors"
	"fmt"
)

// migrations[i] brings the tables from version i to i+1. A released migration never
// changes; new ones are added.
//
// MySQL commits after every statement that changes a table. So each statement must do no
// harm if it runs again.
var migrations = [][]string{
	{
		// Row 0 is the head, so that one INSERT can append records and change it. In row
		// 0, position and batch belong to the newest batch, revision is the newest main
		// revision, newest the newest seq, and bytes the size of all records ever
		// appended. doc.go explains epoch, and fence, which the code calls the guard.
		//
		// The other rows are records. The first record of a batch has the batch id with a
		// checksum, and its position again in begins; the others have NULL there. So the
		// index has one entry per batch. header is made by eventlog.AppendHeader. value
		// is NULL unless the record is a put. revision repeats the main revision of the
		// header, for people. bytes is the size for which the row counts.
		"CREATE TABLE IF NOT EXISTS keelson_log (" +
			"seq BIGINT NOT NULL PRIMARY KEY, position BIGINT NOT NULL, revision BIGINT NOT NULL, " +
			"batch VARBINARY(32), begins BIGINT, header VARBINARY(255) NOT NULL, `key` LONGBLOB, value LONGBLOB, bytes BIGINT NOT NULL, " +
			"newest BIGINT, epoch BIGINT, fence BIGINT, KEY keelson_begins (begins)) ENGINE=InnoDB ROW_FORMAT=DYNAMIC",
		"INSERT IGNORE INTO keelson_log (seq, position, revision, batch, header, bytes, newest, epoch, fence) VALUES (0, 0, 0, '', '', 0, 0, 1, 1)",
		// Compact changes this row: floor is the highest deleted seq, deleted the number
		// of deleted records, freed their bytes. Above floor the seqs have no gaps, and
		// the log has (newest - deleted) records.
		"CREATE TABLE IF NOT EXISTS keelson_kept (id INT NOT NULL PRIMARY KEY, floor BIGINT NOT NULL, deleted BIGINT NOT NULL, freed BIGINT NOT NULL) ENGINE=InnoDB",
		"INSERT IGNORE INTO keelson_kept VALUES (1, 0, 0, 0)",
		// See lessor.go and readers.go. Times are in UTC.
		"CREATE TABLE IF NOT EXISTS keelson_lessor (id INT NOT NULL PRIMARY KEY, holder VARBINARY(64) NOT NULL, until DATETIME(6) NOT NULL, turns BIGINT NOT NULL) ENGINE=InnoDB",
		"INSERT IGNORE INTO keelson_lessor VALUES (1, '', UTC_TIMESTAMP(6), 0)",
		"CREATE TABLE IF NOT EXISTS keelson_renewal (lease BIGINT NOT NULL PRIMARY KEY, until DATETIME(6) NOT NULL, expired BOOLEAN NOT NULL) ENGINE=InnoDB",
		"CREATE TABLE IF NOT EXISTS keelson_deadline (lease BIGINT NOT NULL PRIMARY KEY, until DATETIME(6) NOT NULL) ENGINE=InnoDB",
		"CREATE TABLE IF NOT EXISTS keelson_reader (instance VARBINARY(64) NOT NULL PRIMARY KEY, seq BIGINT NOT NULL, at DATETIME(6) NOT NULL) ENGINE=InnoDB",
		// The name of the data, which its backups have in theirs: see Name.
		"CREATE TABLE IF NOT EXISTS keelson_name (id INT NOT NULL PRIMARY KEY, name VARBINARY(64) NOT NULL) ENGINE=InnoDB",
	},
}

const (
	selectVersion = "SELECT version FROM keelson_version WHERE id = 1"
	createVersion = "CREATE TABLE IF NOT EXISTS keelson_version (id INT NOT NULL PRIMARY KEY, version INT NOT NULL) ENGINE=InnoDB"
	insertVersion = "INSERT INTO keelson_version VALUES (1, ?) ON DUPLICATE KEY UPDATE version = GREATEST(version, VALUES(version))"
	selectHasRest = "SELECT COUNT(*) > 0 FROM information_schema.tables WHERE table_schema = DATABASE() " +
		"AND table_name IN ('keelson_deadline', 'keelson_history', 'keelson_kept')"
	selectHasHead = "SELECT TRUE FROM keelson_log WHERE seq = 0"

	// Without ALGORITHM=COPY, running the advice twice is an in-place rebuild, which can lose rows.
	selectNotInnoDB = "SELECT COALESCE(GROUP_CONCAT(CONCAT('ALTER TABLE `', table_schema, '`.', table_name, ' ENGINE=InnoDB, ALGORITHM=COPY') " +
		"SEPARATOR '; '), '') FROM information_schema.tables WHERE table_schema = DATABASE() AND engine <> 'InnoDB' AND table_name IN ('keelson_log', 'keelson_kept', " +
		"'keelson_lessor', 'keelson_renewal', 'keelson_deadline', 'keelson_reader', 'keelson_name', 'keelson_version', 'keelson_history')"

	// selectUnindexed is sqllog.SQL.Unindexed. Some migration tools omit indexes.
	selectUnindexed = "SELECT CONCAT('ALTER TABLE `', DATABASE(), '`.', w.name, ' ADD ', IF(w.idx = 'PRIMARY', 'PRIMARY KEY', CONCAT('KEY ', w.idx)), ' (', w.col, '), ALGORITHM=COPY') " +
		"FROM (SELECT 'keelson_log' AS name, 'keelson_begins' AS idx, 'begins' AS col UNION ALL SELECT 'keelson_log', 'PRIMARY', 'seq' " +
		"UNION ALL SELECT 'keelson_kept', 'PRIMARY', 'id' UNION ALL SELECT 'keelson_lessor', 'PRIMARY', 'id' " +
		"UNION ALL SELECT 'keelson_renewal', 'PRIMARY', 'lease' UNION ALL SELECT 'keelson_deadline', 'PRIMARY', 'lease' " +
		"UNION ALL SELECT 'keelson_reader', 'PRIMARY', 'instance' UNION ALL SELECT 'keelson_name', 'PRIMARY', 'id' " +
		"UNION ALL SELECT 'keelson_version', 'PRIMARY', 'id' UNION ALL SELECT 'keelson_history', 'PRIMARY', 'name') w " +
		"WHERE w.name IN (SELECT table_name FROM information_schema.tables WHERE table_schema = DATABASE()) " +
		"AND (w.name, w.idx) NOT IN (SELECT table_name, index_name FROM information_schema.statistics WHERE table_schema = DATABASE())"

	insertName = "INSERT IGNORE INTO keelson_name VALUES (1, ?)"

	// createLive makes a view that shows the keys to people. Some users have no right to
	// make views. The second byte of a header is the kind: 1 is a put, 2 a delete. GROUP BY
	// may compare only the first max_sort_length bytes of a blob, hence the hash. The key
	// stays binary, since a conversion would lose bytes and compare without case.
	createLive = "CREATE OR REPLACE SQL SECURITY INVOKER VIEW keelson_live AS " +
		"SELECT l.`key`, l.revision, l.value FROM keelson_log l " +
		"JOIN (SELECT MAX(seq) AS seq FROM keelson_log WHERE ASCII(SUBSTRING(header, 2, 1)) IN (1, 2) GROUP BY UNHEX(SHA2(`key`, 256))) newest " +
		"ON newest.seq = l.seq WHERE l.value IS NOT NULL ORDER BY l.`key`"

	// selectOldLive finds the view of earlier releases by its text column: reading the
	// definition would need another privilege.
	selectOldLive = "SELECT COUNT(*) FROM information_schema.columns " +
		"WHERE table_schema = DATABASE() AND table_name = 'keelson_live' AND column_name = 'key' AND character_set_name IS NOT NULL"
)

// updateLive replaces the view of earlier releases, which takes a record of a user or role
// for a deletion of the key with the same bytes. keelson never reads the view, so this is no
// new version of the tables, and the server works without it.
func (l *Log) updateLive(ctx context.Context) {
	var old int
	find := func(ctx context.Context, c *sql.Conn) error { return c.QueryRowContext(ctx, selectOldLive).Scan(&old) }
	err := l.try(ctx, find)
	if err == nil && old > 0 {
		err = l.withSchemaLock(ctx, func(lock *schemaLock) error {
			if err := lock.run(ctx, find); err != nil || old == 0 {
				return err
			}
			ctx, cancel := context.WithTimeout(ctx, l.core.Timeout)
			defer cancel()
			// A reader of the view must not hold up the start.
			c, err := l.begin(ctx, "SET SESSION lock_wait_timeout = 1", createLive)
			if err == nil {
				c.close()
			}
			return err
		})
	}
	if err != nil && old > 0 { // if the check has failed, the next start repeats it
		l.logger.WithError(err).WithField("sql", createLive).
			Warn("cannot update the SQL view keelson_live, which may omit keys: run this statement in keelson's database as a user who may create and drop views")
	}
}

// migrate brings the tables to the newest version. If they have it, it needs no right to
// create anything.
func (l *Log) migrate(ctx context.Context) error {
	var from int
	read := func(ctx context.Context, c *sql.Conn) (err error) {
		from, err = version(ctx, c)
		return err
	}
	err := l.try(ctx, read)
	if err == nil && from < len(migrations) {
		err = l.withSchemaLock(ctx, func(lock *schemaLock) error {
			if err := lock.run(ctx, read); err != nil || from == len(migrations) {
				return err
			}
			return l.migrateFrom(ctx, lock, from)
		})
	}
	if err != nil {
		return err
	}
	l.updateLive(ctx)
	return l.try(ctx, l.createOptional)
}

// checkWholeCopy refuses tables without a log. keelson creates the log and its head first, but
// a dump loads the tables in alphabetical order.
func checkWholeCopy(ctx context.Context, c *sql.Conn) error {
	var found bool
	if err := c.QueryRowContext(ctx, selectHasRest).Scan(&found); err != nil || !found {
		return err
	}
	if err := c.QueryRowContext(ctx, selectHasHead).Scan(&found); !isCode(err, codeNoTable) && !errors.Is(err, sql.ErrNoRows) {
		return err
	}
	return fmt.Errorf("%w: the table keelson_log is missing or empty although other tables of keelson exist, as after an interrupted restore: "+
		"load the whole dump, or drop all keelson_* tables to start empty", ErrUnsuited)
}

func (l *Log) migrateFrom(ctx context.Context, lock *schemaLock, from int) error {
	if err := lock.run(ctx, checkWholeCopy); err != nil {
		return err
	}
	if !l.imports && from == 0 {
		if err := lock.run(ctx, l.warnOfRecords); err != nil {
			return err
		}
	}
	if l.imports && from == 0 {
		if err := lock.exec(ctx, setMark, markRunning); err != nil {
			return err
		}
	}
	for i, steps := range migrations[from:] {
		for _, step := range steps {
			if err := lock.exec(ctx, step); err != nil {
				return fmt.Errorf("migrate the tables from version %d: %w", from+i, err)
			}
		}
	}
	if err := lock.exec(ctx, insertName, newName()); err != nil {
		return err
	}
	if from == 0 {
		if err := lock.exec(ctx, addClusterID); err != nil {
			return err
		}
	}
	if err := lock.exec(ctx, createLive); err != nil {
		l.logger.WithError(err).Info("cannot create the view keelson_live, which shows the keys to people")
	}
	if err := lock.run(ctx, l.createOptional); err != nil {
		return err
	}
	return lock.exec(ctx, insertVersion, len(migrations))
}

// warnOfRecords reports a dump that was cut off in or after keelson_log. Load refuses the former.
func (l *Log) warnOfRecords(ctx context.Context, c *sql.Conn) error {
	err := checkNoRecords(ctx, c)
	if !errors.Is(err, errNoVersion) {
		return err
	}
	l.logger.WithError(err).Warn("creating the missing tables; the store may get a new ID and lose its retained history. " +
		"To keep them, stop keelson before clients write, and load the whole dump")
	return nil
}

// version returns the version of the tables; 0 if there are none.
func version(ctx context.Context, c *sql.Conn) (version int, err error) {
	err = c.QueryRowContext(ctx, selectVersion).Scan(&version)
	if isCode(err, codeNoTable) || errors.Is(err, sql.ErrNoRows) {
		return 0, nil
	}
	if err == nil && version > len(migrations) {
		return 0, fmt.Errorf("%w: they have version %d, and this keelson supports versions up to %d", ErrNewer, version, len(migrations))
	}
	return version, err
}

// newName returns a random name for the data.
func newName() string {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails (crypto/rand)
	return hex.EncodeToString(b[:])
}
