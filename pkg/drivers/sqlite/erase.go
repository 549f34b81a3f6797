package sqlite

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/fileutil"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/space"
	"github.com/keelson-io/keelson/internal/storage/sqlitefile"
)

// A deleted value can remain in these places, and Defragment erases it from each:
//
//	free pages                       vacuum truncates them
//	unused bytes of pages in use     erasePages zeroes them
//	the WAL, old versions of pages   emptyWAL
//	the journal, the spill           eraseJournal, eraseSpill
//	an interrupted import or repair  removed
//
// PRAGMA secure_delete would not do: it leaves what was deleted without it, and it makes
// every compaction write all the pages that it frees.
const (
	updatePage = "UPDATE sqlite_dbpage SET data = ? WHERE pgno = ?"

	// eraseLeaves is the least number of leaves in a transaction, so that a steady stream
	// of batches cannot stall the work.
	eraseLeaves = 32

	// readerTimeout is how long Defragment waits for a reader in another process.
	readerTimeout = 3 * time.Second
)

var errReader = errors.New("another process is reading the SQLite database, so deleted values remain in its files: end that process's transaction and defragment again")

// erase removes the remains of deleted records from all files. The caller is in exclusive.
func (l *Log) erase(ctx context.Context) error {
	if err := l.CheckPages(); errors.Is(err, ErrForeign) {
		return fmt.Errorf("the free space was released, but deleted values cannot be erased: %w", err)
	} else if err != nil {
		return l.fail(err)
	}
	if err := l.erasePages(ctx); err != nil {
		return err
	}
	if err := l.emptyWAL(ctx); err != nil {
		return err
	}
	return errors.Join(l.eraseJournal(), l.eraseSpill(), removeDatabase(l.path+partSuffix), os.RemoveAll(filepath.Join(filepath.Dir(l.path), layout.Repair)))
}

// emptyWAL copies the WAL to the database and truncates it.
func (l *Log) emptyWAL(ctx context.Context) error {
	for start := time.Now(); ; {
		if empty, err := l.truncateWAL(ctx); empty || err != nil {
			return err
		}
		if time.Since(start) > readerTimeout {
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
	if err := l.awaitCheckpoint(ctx); err != nil { // so that batches wait only for a small rest
		return false, err
	}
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
	l.compaction.freeLimit = nil // batches move no more pages
	l.release()
	file := pageFile{l.writer.conn}
	eraser := &sqlitefile.Eraser{File: file, Write: file.write}
	var leaves []int64
	err := l.drain(ctx, func() bool { return leaves == nil }, func(func() bool) error {
		err := l.movePages(freeLimit{}, func() bool { return true }) // an append may have freed an inner page
		if err == nil {
			err = l.eraseSmallTables(eraser)
		}
		if err == nil {
			leaves, err = eraser.EraseInner(l.pages.Root)
		}
		return err
	})
	if err != nil {
		return err
	}
	done, next := 0, 0 // a transaction that finds no space is repeated from done
	return l.drain(ctx, func() bool { done = next; return done < len(leaves) }, func(more func() bool) error {
		for next = done; next < len(leaves) && (next < done+eraseLeaves || more()); next++ {
			if err := eraser.Erase(leaves[next]); err != nil {
				return err
			}
		}
		return nil
	})
}

// pageFile accesses whole pages in a connection's transaction, including those in the WAL.
type pageFile struct{ conn *conn }

// ReadAt implements io.ReaderAt for one whole page.
func (f pageFile) ReadAt(content []byte, offset int64) (int, error) {
	read, err := readPages(f.conn, []int64{offset/pageSize + 1}, content[:0])
	if err == nil && len(read) == 0 {
		err = io.EOF
	}
	return len(read), err
}

func (f pageFile) write(page int64, content []byte) error {
	return f.conn.exec(updatePage, content, page)
}

// eraseSmallTables erases the tables of one row. A table that is added to an existing
// database takes over a page of the log, with its content.
func (l *Log) eraseSmallTables(e *sqlitefile.Eraser) error {
	var roots []int64
	err := l.writer.query(func(r row) error {
		root, _ := r[0].(int64)
		roots = append(roots, root)
		return nil
	}, "SELECT rootpage FROM sqlite_schema WHERE type = 'table' AND name IN ('kept', 'cluster')")
	for _, root := range roots {
		if err == nil {
			err = e.Erase(root)
		}
	}
	return err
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
	if j.file == nil { // a killed process may have left entries; the file stays open for receipts
		if err := os.Truncate(path, 0); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	}
	content, err := os.ReadFile(path)
	if err != nil || len(content) <= pageSize {
		return err
	}
	clean := make([]byte, len(content))
	for _, e := range j.pending {
		if e.position > l.head.position.Load() {
			at := min(e.page*pageSize, int64(len(content)))
			data := sqlitefile.EntryData(content[at:], binary.BigEndian.AppendUint64(nil, j.salt))
			if data == nil {
				return fmt.Errorf("%s: the entry of position %d cannot be read back", path, e.position)
			}
			copy(clean[at:], content[at:][:wholePages(int64(entryHeader+len(data)))])
		}
	}
	for at := pageSize; at < len(content) && err == nil; at += pageSize {
		if end := min(at+pageSize, len(content)); !bytes.Equal(content[at:end], clean[at:end]) {
			_, err = j.file.WriteAt(make([]byte, end-at), int64(at))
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
