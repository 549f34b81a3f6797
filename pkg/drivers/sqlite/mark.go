package sqlite

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"go.etcd.io/etcd/client/pkg/v3/fileutil"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/space"
	"github.com/keelson-io/keelson/internal/storage/sqlitefile"
)

// The mark says that other files may have acknowledged writes which the database file lacks: the
// WAL, the journal or, on a node, the Raft log. It is journaledVersion in the schema version.
//
//	mark    before the first write: begins the journal, commits the mark, and checkpoints it
//	unmark  in Close, or in Open after a crash: checkpoints everything, and then removes the mark
//
// Invariant: the database file itself has the mark while it lacks an acknowledged write, so a copy
// of that file alone has it too. On a single server, the journal is in use whenever the mark is
// set. So Open refuses a marked database without its journal, and the journal's receipt shows
// what a lost WAL had.

// MarkInUse sets the mark. Each write does so itself, so only a caller that acknowledges writes
// before it appends them needs this.
func (l *Log) MarkInUse(ctx context.Context) error {
	if l.writer.marked.Load() {
		return nil
	}
	if err := l.acquire(ctx); err != nil {
		return err
	}
	defer l.release()
	return l.mark()
}

// MarkComplete removes the mark of a node, whose Close cannot know whether the Raft log has further writes.
func (l *Log) MarkComplete(ctx context.Context) error {
	if err := l.acquire(ctx); err != nil {
		return err
	}
	defer l.release()
	return l.unmark()
}

// mark is MarkInUse for the holder of writer's token.
func (l *Log) mark() error {
	if l.writer.marked.Load() {
		return nil
	}
	if l.sync == SynchronousFull {
		if err := l.retryOnFull(0, l.beginJournal); err != nil {
			return l.fail(err)
		}
	}
	if err := l.retryOnFull(0, func() error { return l.setJournaled(true) }); err != nil {
		return err
	}
	err := l.checkpointAll("PRAGMA wal_checkpoint(TRUNCATE)")
	if heldUp := err == nil && l.wal.bytes.Load() > 0; heldUp || isFull(err) {
		err = l.writeMark()
	}
	if err == nil {
		err = l.noteMark(markNote)
	}
	if err != nil {
		return l.fail(err)
	}
	l.writer.marked.Store(true)
	return nil
}

// writeMark puts the committed mark into the file if no checkpoint can, as while another program reads the
// database. No checkpoint undoes this, because each copies only the newest version of a page.
func (l *Log) writeMark() (err error) {
	if l.header == nil {
		l.header, err = os.OpenFile(l.path, os.O_WRONLY, 0)
	}
	if err == nil {
		version := binary.BigEndian.AppendUint32(nil, uint32(l.versionOf(true, l.spill.noted)))
		_, err = l.header.WriteAt(version, sqlitefile.AtUserVersion)
	}
	if err == nil {
		err = l.header.Sync()
	}
	return fileError("mark the database as in use", err)
}

// unmark removes the mark. The database has every acknowledged write, and the caller holds writer's token.
// The checkpoint comes first: one that is cut off has written the header, but not all later pages.
func (l *Log) unmark() error {
	if err := l.checkpointAll("PRAGMA wal_checkpoint(TRUNCATE)"); err != nil {
		return l.fail(err)
	}
	l.writer.marked.Store(false)
	if err := l.noteMark(make([]byte, len(markNote))); err != nil {
		return l.fail(err)
	}
	return l.setJournaled(false)
}

// markNote is in the unused end of the journal's first sector while the database file certainly has the mark.
// It tells a file that was put in later from that of an earlier release, which may have the mark only in its WAL.
var markNote = []byte("marked")

const atMarkNote = sqlitefile.SectorSize - 8

// noteMark makes markNote durable, or its removal.
func (l *Log) noteMark(note []byte) error {
	journal, err := os.OpenFile(l.path+journalSuffix, os.O_WRONLY, 0)
	if errors.Is(err, fs.ErrNotExist) { // a node has none
		return nil
	}
	if err == nil {
		_, err = journal.WriteAt(note, atMarkNote)
		if err == nil {
			err = fileutil.Fdatasync(journal)
		}
		err = errors.Join(err, journal.Close())
	}
	return fileError("note the mark in the journal", err)
}

// checkReplaced returns an ErrCorrupt if the file at path has taken the place of a database that was in use. SQLite would
// write that one's WAL into it. version is that of the file alone.
func checkReplaced(path string, version int64) error {
	journal, err := os.Open(path + journalSuffix)
	if err != nil {
		return nil // reading the journal reports it
	}
	defer journal.Close()
	note := make([]byte, len(markNote))
	if n, _ := journal.ReadAt(note, atMarkNote); version >= journaledVersion || !bytes.Equal(note[:n], markNote) {
		return nil
	}
	return fmt.Errorf("%w: %[2]s-wal and %[2]s-batches are left from another state of the database: "+
		"if you have put in a copy on purpose, move them and %[2]s-shm away", eventlog.ErrCorrupt, path)
}

// setJournaled commits the mark, or its removal. The caller holds writer's token.
func (l *Log) setJournaled(journaled bool) error {
	if err := l.begin(); err != nil {
		return l.fail(err)
	}
	if err := l.writeVersion(journaled, l.spill.noted); err != nil {
		return l.rollback(err)
	}
	return l.commit()
}

// withoutMark wraps the receiver of a Copy's pages. They make a complete database, which needs no other file.
func withoutMark(fn func(first int64, content []byte) error) func(int64, []byte) error {
	return func(first int64, content []byte) error {
		if first == 1 {
			field := content[sqlitefile.AtUserVersion:]
			binary.BigEndian.PutUint32(field, uint32(sqlitefile.Schema(int64(binary.BigEndian.Uint32(field)))))
		}
		return fn(first, content)
	}
}

// isVacuumCopy reports whether VACUUM INTO has made the file. Like a snapshot, it has one whole state.
// Unlike every other copy, it is not in WAL mode.
func isVacuumCopy(file *os.File) bool {
	var version [1]byte
	_, err := file.ReadAt(version[:], sqlitefile.AtWriteVersion)
	return err == nil && version[0] == 1
}

// fileError classifies the error of a write that bypasses SQLite.
func fileError(action string, err error) error {
	switch {
	case err == nil:
		return nil
	case space.IsFull(err):
		return full(err)
	}
	return fmt.Errorf("%w: %s: %w", eventlog.ErrFailed, action, err)
}
