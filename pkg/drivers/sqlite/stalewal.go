package sqlite

import (
	"errors"
	"fmt"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/sqlitefile"
)

// checkStaleWAL is Inspector.checkStale for the holder of the lock, before SQLite opens the
// database for writing: the first checkpoint would make the loss final.
func checkStaleWAL(path string) error {
	if !sqlitefile.MayHaveFrames(path + "-wal") {
		return nil
	}
	in := &Inspector{path: path}
	var err error
	if in.open() == nil { // else opening it for writing reports the cause
		err = in.checkStale()
	}
	return errors.Join(err, in.Close())
}

// checkStale returns an ErrCorrupt if the database file alone has a newer record than it has
// with its WAL, or if records are missing between the two. SQLite does not know which database a WAL
// belongs to, and would write its pages into the wrong one. No crash can cause this: a checkpoint
// copies only what the WAL has, and is durable before the WAL is reused.
func (in *Inspector) checkStale() error {
	if !sqlitefile.MayHaveFrames(in.path + "-wal") {
		return nil
	}
	file, err := openMode("ro&immutable=1", in.path, "PRAGMA cell_size_check=1")
	var alone, version int64
	if err == nil {
		if version, err = file.int("PRAGMA user_version"); err == nil {
			alone, err = newestVerified(file)
		}
		err = errors.Join(err, file.close())
	}
	if err != nil {
		return nil //nolint:nilerr // a checkpoint that was cut off leaves a file that cannot be read alone
	}
	with, err := in.Newest()
	if (err == nil || errors.Is(err, eventlog.ErrCorrupt)) && with < alone {
		return fmt.Errorf("%w: %s-wal hides the newest records of the database: it is left from an older state, as after copying a data directory over another",
			eventlog.ErrCorrupt, in.path)
	}
	if err == nil && in.lacksRows(alone, with) {
		return fmt.Errorf("%w: %s-wal does not continue the database, which is from before a checkpoint", eventlog.ErrCorrupt, in.path)
	}
	return checkReplaced(in.path, version)
}

// lacksRows reports whether rows between two seqs are missing although no compaction has deleted them.
func (in *Inspector) lacksRows(after, last int64) bool {
	floor, _, _, err := in.Kept()
	if after = max(after, floor); err != nil || after >= last { // loading reports the error
		return false
	}
	n, err := in.conn.int(fmt.Sprintf("SELECT count(*) FROM log WHERE seq > %d", after))
	return err == nil && n != last-after || errors.Is(classify(err), eventlog.ErrCorrupt)
}

// newestVerified returns the seq of the last row, whose checksum covers it; 0 if there is none.
func newestVerified(c *conn) (seq int64, err error) {
	err = c.query(func(r row) error {
		newest := rowOf(r)
		record, err := newest.Loaded()
		seq = record.Seq
		return err
	}, "SELECT seq, header, key FROM log ORDER BY seq DESC LIMIT 1")
	return seq, err
}
