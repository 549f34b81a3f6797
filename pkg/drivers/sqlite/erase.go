package sqlite

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/fileutil"

	"github.com/keelson-io/keelson/internal/sqlitefile"
	"github.com/keelson-io/keelson/pkg/eventlog"
	"github.com/keelson-io/keelson/pkg/space"
)

// A deleted value can remain in these places, and Defragment erases it from each:
//
//	free pages                       vacuum truncates them
//	unused bytes of pages in use     erasePages zeroes them
//	the WAL, old versions of pages   emptyWAL
//	the journal                      eraseJournal
//	an interrupted import or repair  removed
//
// PRAGMA secure_delete would not do: it leaves what was deleted without it, and it makes
// every compaction write all the pages that it frees.
const (
	updatePage = "UPDATE sqlite_dbpage SET data = ? WHERE pgno = ?"

	// eraseLeaves is the least number of leaves in a transaction, so that a steady stream
	// of batches cannot stall the work.
	eraseLeaves = 32

	// readerPatience is how long Defragment waits for a reader in another process.
	readerPatience = 3 * time.Second
)

var errReader = errors.New("another process is reading the SQLite database, so deleted values remain in its files: end that process's transaction and defragment again")

// erase removes the remains of deleted records from all files. The caller is in alone.
func (l *Log) erase(ctx context.Context) error {
	if err := l.CheckPages(); errors.Is(err, ErrForeign) {
		l.logger.WithError(err).Warn("cannot erase deleted values from the pages of this database")
	} else if err != nil {
		return l.fail(err)
	} else if err := l.erasePages(ctx); err != nil {
		return err
	}
	if err := l.emptyWAL(ctx); err != nil {
		return err
	}
	return errors.Join(l.eraseJournal(), removeDatabase(l.path+partSuffix), os.RemoveAll(filepath.Join(filepath.Dir(l.path), sqlitefile.RepairDir)))
}

// emptyWAL copies the WAL to the database and truncates it.
func (l *Log) emptyWAL(ctx context.Context) error {
	for start := time.Now(); ; {
		if empty, err := l.truncateWAL(ctx); empty || err != nil {
			return err
		}
		if time.Since(start) > readerPatience {
			return errReader
		}
		select {
		case <-time.After(retryWait):
		case <-l.done:
			return eventlog.ErrClosed
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// truncateWAL is one attempt of emptyWAL. A reader in another process can prevent it.
func (l *Log) truncateWAL(ctx context.Context) (empty bool, err error) {
	if err := l.acquire(ctx); err != nil {
		return false, err
	}
	defer l.release()
	if err := l.checkpointAll("PRAGMA wal_checkpoint(TRUNCATE)"); err != nil {
		return false, l.fail(err)
	}
	return l.wal.bytes.Load() == 0, nil
}

// erasePages zeroes the unused bytes of table log. It writes through SQLite in ordinary
// transactions, so a crash is harmless.
//
// Appends rearrange inner pages, so one transaction does all of these. Without deletions
// and vacuum the leaves stay where they are, and can be done a few at a time.
func (l *Log) erasePages(ctx context.Context) error {
	if err := l.acquire(ctx); err != nil {
		return err
	}
	l.compaction.spare = nil // batches move no more pages
	l.release()
	file := &erasedFile{conn: l.writer.conn}
	var t *tree
	err := l.workOff(ctx, func() bool { return t == nil }, func(func() bool) error {
		err := l.movePages(spare{}, func() bool { return true }) // an append may have freed an inner page
		if err == nil {
			err = file.eraseSmallTables()
		}
		if err == nil {
			t, err = openTree(file, l.pages.root)
		}
		return err
	})
	if err != nil {
		return err
	}
	var page [pageSize]byte
	done, next := 0, 0 // a transaction that finds no space is repeated from done
	return l.workOff(ctx, func() bool { done = next; return done < len(t.leaves) }, func(more func() bool) error {
		for next = done; next < len(t.leaves) && (next < done+eraseLeaves || more()); next++ {
			if err := fillPage(file, t.leaves[next].page, page[:]); err != nil {
				return err
			}
		}
		return nil
	})
}

// pageFile reads single pages as a connection sees them, including those in the WAL.
type pageFile struct {
	conn *conn
	last int64 // the page that was read last
}

// ReadAt implements io.ReaderAt for one whole page.
func (f *pageFile) ReadAt(content []byte, offset int64) (int, error) {
	f.last = offset/pageSize + 1
	read, err := readPages(f.conn, []int64{f.last}, content[:0])
	if err == nil && len(read) == 0 {
		err = io.EOF
	}
	return len(read), err
}

// erasedFile is a pageFile for the inner pages and leaves of a table. It erases each page
// that is read, in the connection's current transaction.
type erasedFile struct {
	conn  *conn
	clean [pageSize]byte
}

// ReadAt implements io.ReaderAt for one whole page.
func (f *erasedFile) ReadAt(content []byte, offset int64) (int, error) {
	file := pageFile{conn: f.conn}
	n, err := file.ReadAt(content, offset)
	if err != nil {
		return n, err
	}
	page := file.last
	long, err := copyUsed(page, f.clean[:], content)
	if err == nil && !bytes.Equal(f.clean[:], content) {
		err = f.conn.exec(updatePage, f.clean[:], page)
	}
	for _, c := range long {
		if err == nil {
			err = f.eraseTail(page, c)
		}
	}
	return n, err
}

// eraseSmallTables erases the tables of one row. A table that is added to an existing
// database takes over a page of the log, with its content.
func (f *erasedFile) eraseSmallTables() error {
	var roots []int64
	err := f.conn.query(func(r row) error {
		root, _ := r[0].(int64)
		roots = append(roots, root)
		return nil
	}, "SELECT rootpage FROM sqlite_schema WHERE type = 'table' AND name IN ('kept', 'cluster')")
	for _, root := range roots {
		if err == nil {
			_, err = readPage(f, root)
		}
	}
	return err
}

// eraseTail zeroes what follows a row on its last overflow page.
func (f *erasedFile) eraseTail(page int64, c tableCell) error {
	file := &pageFile{conn: f.conn}
	r := leafReader{file: file}
	err := r.decode(page, c.key, c.local, c.payload)
	if err == nil {
		_, err = r.row.Record()
	}
	if errors.Is(err, eventlog.ErrCorrupt) {
		return nil // the chain may lead into another row; reading the value reports the damage
	}
	if err != nil {
		return err
	}
	tail := r.chained[4+c.tail():]
	if allZeros(tail) {
		return nil
	}
	clear(tail)
	return f.conn.exec(updatePage, r.chained, file.last)
}

// tableCell is a cell of an inner page or a leaf; see tree.go.
type tableCell struct {
	size    int // on its page
	key     int64
	payload int    // size of the row; 0 on an inner page
	local   []byte // the rest of the page, from the payload on
}

// tail returns how many bytes of the row are on its last overflow page; 0 if there is none,
// or it is full.
func (c tableCell) tail() int { return (c.payload - localSize(c.payload)) % overflowSize }

// cellAt parses the cell that rest begins with.
func cellAt(kind byte, rest []byte) (c tableCell, ok bool) {
	if kind == innerKind {
		_, n := varint(rest[min(4, len(rest)):])
		return tableCell{size: 4 + n}, n > 0
	}
	payload, n := varint(rest)
	key, m := varint(rest[n:])
	if n == 0 || m == 0 || payload < 0 || payload >= maxPayload {
		return c, false
	}
	c = tableCell{key: key, payload: int(payload), local: rest[n+m:]}
	c.size = n + m + localSize(c.payload)
	if c.payload > localMax {
		c.size += 4
	}
	return c, c.size <= len(rest)
}

// copyUsed sets clean to content with zeros in all unused bytes, and returns the cells whose
// last overflow page is not full. Every byte must be accounted for: in a damaged page,
// bytes that look unused may be a row that can still be rescued.
func copyUsed(page int64, clean, content []byte) (long []tableCell, err error) {
	header := leafHeader
	if content[0] == innerKind {
		header = innerHeader
	} else if content[0] != leafKind {
		return nil, damaged(page, "is not part of the table")
	}
	offsets, err := cellOffsets(page, content, header)
	if err != nil {
		return nil, err
	}
	number := func(at int) int { return int(binary.BigEndian.Uint16(content[at:])) }
	clear(clean)
	end := copy(clean, content[:header+len(offsets)])
	start := number(5)
	total := start + int(content[7]) // fragments
	for i := header; i < end; i += 2 {
		at := number(i)
		c, ok := cellAt(content[0], content[min(at, pageSize):])
		if !ok || at < start {
			return nil, damaged(page, "has a cell outside its content area")
		}
		total += copy(clean[at:], content[at:at+c.size])
		if c.tail() > 0 {
			long = append(long, c)
		}
	}
	// A free block begins with next(2) size(2). The blocks are in ascending order.
	for at, least := number(1), start; at != 0; at, least = number(at), at+4 {
		if at < least || at+4 > pageSize {
			return nil, damaged(page, "has a free block outside its content area")
		}
		copy(clean[at:], content[at:at+4])
		total += number(at + 2)
	}
	if total != pageSize || start < end {
		return nil, damaged(page, "has cells and free space that do not add up")
	}
	return long, nil
}

// eraseJournal zeroes all entries of the journal except those that the database lacks. The
// caller has emptied the WAL.
func (l *Log) eraseJournal() error {
	j, path := &l.journal, l.path+journalSuffix
	j.mu.Lock()
	defer j.mu.Unlock()
	if err := l.check(); err != nil {
		return err
	}
	if j.file == nil {
		return remove(path) // a killed process may have left one that was not in use
	}
	content, err := os.ReadFile(path)
	if err != nil || len(content) <= pageSize {
		return err
	}
	clean := make([]byte, len(content))
	for _, e := range j.noted {
		if e.position > l.head.position.Load() {
			at := min(e.page*pageSize, int64(len(content)))
			data := entryAt(content[at:], j.salt)
			if data == nil {
				return fmt.Errorf("%s: the entry of position %d cannot be read back", path, e.position)
			}
			copy(clean[at:], content[at:][:wholePages(int64(entryHeader+len(data)))])
		}
	}
	for at := pageSize; at < len(content) && err == nil; at += pageSize {
		if end := min(at+pageSize, len(content)); !bytes.Equal(content[at:end], clean[at:end]) {
			_, err = j.file.WriteAt(nothing[:end-at], int64(at))
		}
	}
	if space.IsFull(err) {
		return full(err)
	}
	if err == nil {
		err = fileutil.Fdatasync(j.file)
	}
	if err != nil {
		return l.fail(fmt.Errorf("%w: erase the journal: %w", eventlog.ErrFailed, err))
	}
	return nil
}

// entryAt is entryOf for a file that may have been cut short.
func entryAt(pages []byte, salt uint64) []byte {
	if len(pages) < pageSize {
		return nil
	}
	return entryOf(pages, binary.BigEndian.AppendUint64(nil, salt))
}
