package sqlite

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/fileutil"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/space"
	"github.com/keelson-io/keelson/internal/storage/sqlitefile"
)

// A transaction for each small batch costs several times what the batch itself does. Small
// batches therefore go to a journal first (Log.Journal), and to the
// database a little later, many in one transaction (package writebehind). The journal is
// a small file, and an entry is one write of whole pages. Package sqlitefile has the format,
// and tells damage from a power cut.
//
// Pages whose batches the database has are used again. The file does not say which these
// are, nor where the newest entry is: Open reads all pages and takes the batches that
// follow the head of the database.
//
// The journal is in use while the database has the mark (mark.go):
//
//	beginJournal  writes a new salt into the header, before the mark is set
//	Journal       writes an entry for each batch
//	endJournal    in Close: removes the mark, and then the salt; Close then removes the file
//	takeJournal   in Open after a crash: appends what only the journal has to the
//	              database, and then removes the mark, and the file
//
// Each use has another random salt, so that neither an older entry nor a value that looks
// like one can be taken for a new one.
//
// Each entry is durable before the next one is written, and no page of an entry that is
// still needed is written again.
const (
	journalSuffix = "-batches"
	entryHeader   = sqlitefile.EntryHeader

	// journalPages is the largest number of pages, on disks that are not small. Larger
	// transactions would save nothing more.
	journalPages = 512

	// journalStep is how many pages are allocated ahead of the entries.
	journalStep = 32

	// maxJournalBatch is the size of the largest batch that goes to the journal. Larger ones
	// gain little, and would be written twice.
	maxJournalBatch = 32 << 10
)

// journal is the file of the newest batches. A caller that needs writer's token as well
// takes it first.
type journal struct {
	mu   sync.Mutex
	file *os.File // mu; nil before the first use
	salt uint64   // mu; that in the header; 0: not in use, and the database has everything
	ring          // mu

	allocated int64 // mu; no entry has been written at or after this page
	optional  bool  // set by Open: the mark does not refer to a journal
}

// ring allocates the pages of a file to entries. Page 0 is the header.
type ring struct {
	pages   int64
	next    int64      // the page for the next entry
	pending []entryRef // the entries whose batches the database may lack, in order
}

// drained reports whether the database, which is at position stored, has all entries.
func (j *ring) drained(stored int64) bool {
	return len(j.pending) == 0 || j.pending[len(j.pending)-1].position <= stored
}

// entryRef is an entry of the journal.
type entryRef struct{ position, page int64 }

// Journal makes batch durable outside of the database, and returns its encoding. The
// caller soon appends the batch to the database. All earlier batches must be in the
// database or in the journal. If the result is nil without an error, nothing was done,
// since the batch is too large, or the journal has no room. An error is an ErrUnknown, or
// nothing was done.
func (l *Log) Journal(ctx context.Context, batch *eventlog.Batch) ([]byte, error) {
	size := addedBytes([]*eventlog.Batch{batch})
	if size > maxJournalBatch+pageSize || l.space.Full() {
		return nil, nil
	}
	entry := eventlog.AppendBatch(make([]byte, entryHeader, wholePages(size)), batch)
	data := entry[entryHeader:]
	entry = append(entry, make([]byte, wholePages(int64(len(entry)))-int64(len(entry)))...)

	if err := l.MarkInUse(ctx); err != nil {
		return nil, err
	}
	j := &l.journal
	j.mu.Lock()
	defer j.mu.Unlock()
	if err := errors.Join(l.check(), ctx.Err()); err != nil {
		return nil, err
	}
	if j.salt == 0 {
		return nil, nil
	}
	page := j.room(int64(len(entry))/pageSize, l.head.position.Load())
	if page == 0 {
		return nil, nil
	}
	sqlitefile.SealEntry(entry, j.salt, batch.Position(), len(data))
	n, err := j.file.WriteAt(entry, page*pageSize)
	if n == 0 && space.IsFull(err) { // the database has a reserve
		return nil, nil
	}
	end := page + int64(len(entry))/pageSize
	if err == nil {
		j.allocate(end)
		err = fileutil.Fdatasync(j.file)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", eventlog.ErrUnknown, l.fail(fmt.Errorf("%w: %w", eventlog.ErrFailed, err)))
	}
	j.pending = append(j.pending, entryRef{int64(batch.Position()), page})
	j.next = end
	l.writer.noteCommit(time.Now())
	return data, nil
}

// allocate writes zeros after an entry that ends at page end, if the file is still sparse there. A
// sync that allocates blocks also commits the file system's journal: on ext4, 24 KiB instead of 4.
func (j *journal) allocate(end int64) {
	if end > j.allocated {
		j.allocated = min(end+journalStep, j.pages)
		// After one large write, Linux would cache these pages as a unit, and count them all for each entry.
		for zeros := make([]byte, pageSize); end < j.allocated; end++ {
			_, _ = j.file.WriteAt(zeros, end*pageSize) // optional; the sync reports a bad disk
		}
	}
}

// wholePages returns n, rounded up to pages.
func wholePages(n int64) int64 { return (n + pageSize - 1) / pageSize * pageSize }

// room returns the first of n pages in a row that are free: the database, which is at
// position stored, has their batches. It returns 0 if there are not so many.
//
//	1 … oldest ▒▒▒▒▒▒ next … pages    free from next to the end, or from 1 to oldest
//	1 ▒▒▒ next … oldest ▒▒▒▒▒ pages    free from next to oldest
func (j *ring) room(n, stored int64) int64 {
	for len(j.pending) > 0 && j.pending[0].position <= stored {
		j.pending = j.pending[1:]
	}
	end := j.pages // where the free pages from next on end
	if len(j.pending) == 0 {
		j.next = 1
	} else if oldest := j.pending[0].page; oldest >= j.next {
		end = oldest
	} else if j.next+n > j.pages {
		j.next, end = 1, oldest
	}
	if j.next+n > end {
		return 0
	}
	return j.next
}

// beginJournal begins to use the journal, unless it is in use. The caller holds writer's token.
func (l *Log) beginJournal() error {
	j := &l.journal
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.salt != 0 {
		return nil
	}
	var err error
	if j.file == nil {
		err = j.open(l.path + journalSuffix)
	}
	if err == nil {
		err = l.trackFiles(journalSuffix)
	}
	var random [8]byte
	_, _ = rand.Read(random[:]) // never fails
	salt := binary.BigEndian.Uint64(random[:])
	if err == nil {
		err = j.file.Truncate(j.pages * pageSize) // sparse; a shorter file is then known to be damaged
	}
	if err == nil {
		err = j.writeHeader(salt)
	}
	if err == nil {
		err = durable.Sync(filepath.Dir(l.path))
	}
	if err == nil {
		j.salt, j.pending = salt, nil
	}
	return fileError("begin the journal", err)
}

// writeHeader makes a header with this salt durable. The caller holds mu.
func (j *journal) writeHeader(salt uint64) error {
	if _, err := j.file.WriteAt(sqlitefile.JournalHeader(salt, j.pages)[:sqlitefile.SectorSize], 0); err != nil { // the receipt follows
		return err
	}
	return fileutil.Fdatasync(j.file)
}

// open opens the file, and makes it if it does not exist. The caller holds mu.
func (j *journal) open(path string) (err error) {
	j.pages = journalPages
	if total, _, err := durable.Space(filepath.Dir(path)); err == nil { // else the size is unknown
		j.pages = max(min(total, largeDisk)*journalPages/largeDisk, journalPages/smallShare)
	}
	j.file, err = os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	return err
}

// endJournal says that the database has everything, if it has. The caller holds writer's
// token.
func (l *Log) endJournal() error {
	j := &l.journal
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.salt == 0 || !j.drained(l.head.position.Load()) {
		return nil
	}
	if err := l.unmark(); err != nil {
		return err
	}
	j.salt = 0
	return j.writeHeader(0)
}

// takeJournal appends what only the journal has to the database, and removes the journal.
// Nobody else has the Log yet.
func (l *Log) takeJournal(copied bool) error {
	version, err := l.writer.int("PRAGMA user_version")
	if err != nil {
		return err
	}
	l.spill.noted = sqlitefile.IsLazy(version)
	l.raised.Store(sqlitefile.Schema(version) == raisedVersion)
	path := l.path + journalSuffix
	j, err := readJournal(path, version, l.head.position.Load())
	if l.journal.optional && errors.Is(err, sqlitefile.ErrMissing) {
		return nil // the mark stays
	}
	if err := l.advise(err, copied); err != nil {
		return err
	}
	if version < journaledVersion {
		if l.wal.bytes.Load() > 0 {
			return nil // another program reads the database, so the WAL still needs its receipt
		}
		return remove(path)
	}
	if len(j.Batches) > 0 {
		if err := l.head.check(j.Batches); err != nil {
			return l.advise(fmt.Errorf("%w: %s does not continue where the database ends: %w", eventlog.ErrCorrupt, path, err), copied)
		}
		if err := l.appendAll(j.Batches); err != nil {
			return err
		}
		l.logger.WithField("batches", len(j.Batches)).Info("took the newest writes from the journal")
	}
	if j.Torn {
		l.logger.Warn("dropped the incomplete newest entry of the journal. If this follows a power cut, the entry was never acknowledged; otherwise the disk may be failing, and the last write may be lost")
	}
	if j.Corrected {
		l.logger.Warn("corrected one byte in the newest entry of the journal, and lost nothing; the cause is a power cut or a failing disk")
	}
	if err := l.unmark(); err != nil {
		return err
	}
	if err := l.checkpointAll("PRAGMA wal_checkpoint(TRUNCATE)"); err != nil {
		return err
	}
	if l.checkpoints.reached.Load() < l.head.position.Load() {
		return nil // another program reads the database, which is not durable without its WAL yet
	}
	return remove(path)
}

// readJournal returns what the journal has after position after, where the database with
// this schema version ends. The errors are ErrCorrupt, sqlitefile.ErrMissing, or those of
// the file system.
func readJournal(path string, version, after int64) (j sqlitefile.Journal, err error) {
	file, err := os.ReadFile(path)
	if err == nil {
		j = sqlitefile.ParseJournal(file, eventlog.Position(after))
	} else if !errors.Is(err, fs.ErrNotExist) {
		return j, err
	}
	switch expected := version >= journaledVersion; {
	case !expected && len(j.Batches)+len(j.Beyond) > 0:
		return j, fmt.Errorf("%w: %s has writes that the database does not expect: the database has lost its WAL, or is an older copy", eventlog.ErrCorrupt, path)
	case j.Lost > 0 && (!expected || j.Damage == ""):
		return j, fmt.Errorf("%w: the database lacks the newest %d batches that %s records as committed: its WAL was damaged or lost, or it is an older copy", eventlog.ErrCorrupt, j.Lost, path)
	case !expected:
		return sqlitefile.Journal{}, nil
	case !j.InUse:
		return j, fmt.Errorf("%s: %w: the database is from a server that was running or had crashed, and may lack its newest writes",
			path, sqlitefile.ErrMissing)
	case j.Damage != "":
		return j, fmt.Errorf("%w: %s: %s", eventlog.ErrCorrupt, path, j.Damage)
	}
	return j, nil
}
