package sqlite

import (
	"errors"
	"fmt"

	"github.com/keelson-io/keelson/internal/sqlitefile"
	"github.com/keelson-io/keelson/pkg/eventlog"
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
// with its WAL. SQLite does not know which database a WAL belongs to, and would write the WAL's
// pages over newer ones. No crash can cause this: a checkpoint copies only what the WAL has.
func (in *Inspector) checkStale() error {
	if !sqlitefile.MayHaveFrames(in.path + "-wal") {
		return nil
	}
	file, err := openMode("ro&immutable=1", in.path, "PRAGMA cell_size_check=1")
	var alone int64
	if err == nil {
		alone, err = newestVerified(file)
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
	return nil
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
