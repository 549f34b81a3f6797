package sqlite

import (
	"errors"
	"fmt"

	codes "modernc.org/sqlite/lib"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/base/hints"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/space"
	"github.com/keelson-io/keelson/internal/storage/sqlitefile"
)

// The sentinels of Open, besides those of package eventlog.
var (
	// ErrLocked: another process has the log open. The message names it.
	ErrLocked = eventlog.Sentinel("sqlite: in use by another process", eventlog.ErrLocked)

	// ErrExists: there is a database, which the import must not replace.
	ErrExists = errors.New("sqlite: a database already exists")

	// ErrForeign: keelson did not make the file. It was not changed.
	ErrForeign = errors.New("sqlite: not a keelson database")

	// ErrNewer: a newer keelson wrote the file. It was not changed.
	ErrNewer = eventlog.Sentinel("sqlite: written by a newer keelson", eventlog.ErrNewer)
)

// errHeader: the file is keelson's, but its header is damaged.
var errHeader = fmt.Errorf("%w: the header of the file is damaged", eventlog.ErrCorrupt)

// advise adds what to do to an error about the WAL or the journal.
func (l *Log) advise(err error, copied bool) error {
	switch err = asDamage(err); {
	case !errors.Is(err, eventlog.ErrCorrupt):
		return err
	case copied: // l.path is temporary
		return advice.Hint(err, hints.RepairCopy)
	case errors.Is(err, sqlitefile.ErrMissing):
		return advice.Hint(err, "; %s", hints.MissingFileAdvice(l.path))
	}
	return advice.Hint(err, "; %s", hints.RepairAdvice(l.path))
}

// full returns the error of a write that has found no space.
func full(err error) error {
	return fmt.Errorf("%w: free space on its file system: %w", eventlog.ErrFull, err)
}

// isFull reports whether a write has found no space and the log goes on.
func isFull(err error) bool {
	return errors.Is(err, eventlog.ErrFull) && !errors.Is(err, eventlog.ErrFailed)
}

// lacksSpace reports whether Open failed with err because the disk is full. SQLite does
// not say why it could not make a file.
func lacksSpace(err error, dir string) bool {
	return errors.Is(err, eventlog.ErrFull) || space.IsFull(err) || errors.Is(err, eventlog.ErrFailed) && space.Exhausted(dir)
}

// isWriteError reports whether a write has failed, not an fsync.
func isWriteError(err error) bool {
	var e interface{ Code() int }
	return errors.As(err, &e) && e.Code() == codes.SQLITE_IOERR_WRITE
}

// isDiskError reports whether a write or sync has failed. It is false if files are
// missing or damaged.
func isDiskError(err error) bool {
	var e interface{ Code() int }
	return !errors.Is(err, eventlog.ErrCorrupt) && (errors.As(err, &e) || space.IsFull(err))
}

// classify adds to an error of SQLite the sentinel that says what it means for the log.
// It returns other errors, and errors that have such a sentinel, unchanged.
func classify(err error) error {
	var e interface { // an error of the driver or of package cursor
		error
		Code() int
	}
	if !errors.As(err, &e) || errors.Is(err, eventlog.ErrCorrupt) || errors.Is(err, eventlog.ErrFailed) || errors.Is(err, eventlog.ErrFull) {
		return err
	}
	switch e.Code() & 0xff { // the other bits are the extended code
	case codes.SQLITE_CORRUPT, codes.SQLITE_NOTADB, codes.SQLITE_CONSTRAINT, codes.SQLITE_ERROR:
		// Our statements are constants that fit the schema. They fail like this only if
		// the stored data is not what was written.
		return fmt.Errorf("%w: %w", eventlog.ErrCorrupt, err)
	case codes.SQLITE_FULL:
		return full(err)
	case codes.SQLITE_IOERR, codes.SQLITE_READONLY, codes.SQLITE_CANTOPEN, codes.SQLITE_PERM:
		return fmt.Errorf("%w: %w", eventlog.ErrFailed, err)
	}
	return err
}
