package sqlite

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"math/bits"
	"os"
	"path/filepath"
	"slices"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/sqlitefile"
)

const (
	// copyPages is how many pages are read and handed out at once.
	copyPages = 256

	// Pages that change during a copy are handed out again, until one round has no more
	// than lastPages, or after copyRounds rounds. The rest is copied aside, in the state
	// of one batch, before it is handed out.
	lastPages  = 1024
	copyRounds = 4

	// asideSuffix ends the name of the file for these pages.
	asideSuffix = ".copy-*"

	selectPage = "SELECT data FROM sqlite_dbpage WHERE pgno = ?"
)

// Copy hands out the pages of the database while the log goes on. In the end they are
// those of one head.
//
//	Log.Copy  notes the pages in the WAL, and from now on the pages that batches change
//	All       hands out all pages of the file; then again those noted meanwhile
//	Freeze    chooses the head that the copy will have
//	Rest      hands out the pages noted since, as of that head
//
// Pages are read from the file without a transaction, so that neither checkpoints nor
// compaction wait for the receiver of the pages. A page may therefore be half old and
// half new, if a checkpoint writes it meanwhile.
//
// Invariant: if a page was not noted before Freeze, the WAL has had no frame of it since
// the copy began. So no checkpoint has written it, and the file has its content at that
// head.
//
// A Copy is used by one goroutine.
type Copy struct {
	log *Log
	wal *os.File

	// These belong to the holder of log's token.
	changed pageSet
	salts   [8]byte // of the WAL that was read
	frames  int64   // how many of its frames were read
	failed  error   // why some changes may not have been noted

	frozen *conn   // has an open transaction between Freeze and Rest; else nil
	size   int64   // of the database at the chosen head, in pages
	last   pageSet // the pages for Rest
}

// State returns the head after the newest batch.
func (l *Log) State(ctx context.Context) (eventlog.Head, error) {
	if err := l.acquire(ctx); err != nil {
		return eventlog.Head{}, err
	}
	defer l.release()
	return l.head.now(), nil
}

// Copy begins a copy, which Close ends.
func (l *Log) Copy(ctx context.Context) (*Copy, error) {
	if err := l.acquire(ctx); err != nil {
		return nil, err
	}
	defer l.release()
	if err := l.CheckPages(); err != nil {
		return nil, err
	}
	wal, err := os.Open(l.path + "-wal") // SQLite has no locks on this file that wal.Close would release
	if err != nil {
		return nil, l.fail(err)
	}
	c := &Copy{log: l, wal: wal}
	if c.note(); c.failed != nil {
		return nil, errors.Join(c.failed, wal.Close())
	}
	l.writer.copies = append(l.writer.copies, c)
	return c, nil
}

// Close ends the copy, whether it is complete or not.
func (c *Copy) Close() error {
	err := errors.Join(c.thaw(), c.wal.Close())
	if acquireErr := c.log.acquire(context.Background()); acquireErr != nil {
		return err // nobody writes any more
	}
	defer c.log.release()
	c.log.writer.copies = slices.DeleteFunc(c.log.writer.copies, func(other *Copy) bool { return other == c })
	return err
}

// Bytes returns about how much there is to hand out.
func (c *Copy) Bytes() int64 { return c.log.size.pages.Load() * pageSize }

// note notes the pages that transactions have changed since the last call. The first call
// notes all pages in the WAL. The caller holds the token.
func (c *Copy) note() {
	if c.failed == nil {
		if err := c.look(); err != nil {
			c.failed = fmt.Errorf("find the changed pages in the WAL: %w", err)
		}
	}
}

func (c *Copy) look() error {
	wal, err := c.log.writer.ints("PRAGMA wal_checkpoint(NOOP)") // busy, frames, copied
	if err != nil || wal[1] <= 0 {
		return err
	}
	var header [walHeader]byte
	switch _, err := c.wal.ReadAt(header[:], 0); {
	case errors.Is(err, io.EOF):
		return nil // it was truncated, and nothing was written since
	case err != nil:
		return err
	}
	if salts := [8]byte(header[16:]); salts != c.salts {
		c.salts, c.frames = salts, 0
	}
	var frame [sqlitefile.FrameHeader]byte
	for ; c.frames < wal[1]; c.frames++ {
		if _, err := c.wal.ReadAt(frame[:], walHeader+c.frames*frameSize); err != nil {
			return err
		}
		if [8]byte(frame[8:]) != c.salts {
			return fmt.Errorf("%w: frame %d of %d belongs to another log", eventlog.ErrCorrupt, c.frames+1, wal[1])
		}
		c.changed.add(int64(binary.BigEndian.Uint32(frame[:])))
	}
	return nil
}

// All calls fn with runs of pages: the number of the first page, and their content. If a
// page has changed meanwhile, it comes again.
func (c *Copy) All(ctx context.Context, fn func(first int64, content []byte) error) error {
	fn = withoutMark(fn)
	if err := c.file(ctx, fn); err != nil {
		return err
	}
	for range copyRounds {
		changed, err := c.take(ctx, lastPages)
		if err != nil || changed.count == 0 {
			return err
		}
		var content []byte
		for pages := range slices.Chunk(changed.pages(math.MaxInt64), copyPages) {
			err := c.log.read(ctx, func(from *conn) error {
				content, err = readPages(from, pages, content[:0])
				return err
			})
			if err != nil {
				return err
			}
			if err := eachRun(pages[:len(content)/pageSize], content, fn); err != nil {
				return err
			}
		}
	}
	return nil
}

// file calls fn with the pages in the file.
func (c *Copy) file(ctx context.Context, fn func(first int64, content []byte) error) error {
	buf := make([]byte, copyPages*pageSize)
	for first := int64(1); ; first += copyPages {
		if err := errors.Join(c.log.check(), ctx.Err()); err != nil {
			return err
		}
		n, err := c.log.probe.ReadAt(buf, (first-1)*pageSize)
		switch end := errors.Is(err, io.EOF); {
		case errors.Is(err, fs.ErrClosed):
			return eventlog.ErrClosed
		case err != nil && !end:
			return err
		case n >= pageSize:
			if err := fn(first, buf[:n-n%pageSize]); err != nil {
				return err
			}
			fallthrough
		default:
			if end {
				return nil
			}
		}
	}
}

// take returns the noted pages and forgets them. If there are at most few, it keeps them
// and returns none.
func (c *Copy) take(ctx context.Context, few int) (pageSet, error) {
	if err := c.log.acquire(ctx); err != nil {
		return pageSet{}, err
	}
	defer c.log.release()
	if c.failed != nil || c.changed.count <= few {
		return pageSet{}, c.failed
	}
	taken := c.changed
	c.changed = pageSet{}
	return taken, nil
}

// Freeze chooses the present head for the copy, and returns it. Only Rest and Close may
// follow, and soon.
func (c *Copy) Freeze(ctx context.Context) (eventlog.Head, error) {
	if err := c.log.acquire(ctx); err != nil {
		return eventlog.Head{}, err
	}
	defer c.log.release()
	if c.failed != nil {
		return eventlog.Head{}, c.failed
	}
	var err error
	if c.frozen, err = c.log.reader(ctx); err != nil {
		return eventlog.Head{}, err
	}
	if err = c.frozen.exec("BEGIN"); err == nil {
		c.size, err = c.frozen.int("PRAGMA page_count") // from here on the transaction sees this state
	}
	if err != nil {
		return eventlog.Head{}, c.log.fail(err)
	}
	c.last, c.changed = c.changed, pageSet{}
	return c.log.head.now(), nil
}

// thaw ends the transaction that Freeze has begun.
func (c *Copy) thaw() error {
	if c.frozen == nil {
		return nil
	}
	err := c.frozen.exec("ROLLBACK")
	c.log.readers.idle <- c.frozen
	c.frozen = nil
	return err
}

// Rest calls fn as All does, with the remaining pages of the head that Freeze has
// returned. It returns how many pages the database has at that head. Pages beyond them,
// which All may have handed out, must be dropped.
func (c *Copy) Rest(ctx context.Context, fn func(first int64, content []byte) error) (int64, error) {
	// The pages are first copied to a file of their own, so that no writer waits for
	// their receiver.
	aside, err := os.CreateTemp(filepath.Dir(c.log.path), layout.Database+asideSuffix)
	if err != nil {
		return 0, err
	}
	defer aside.Close()
	if err := os.Remove(aside.Name()); err != nil {
		return 0, err
	}
	var content []byte
	last := c.last.pages(c.size)
	for pages := range slices.Chunk(last, copyPages) {
		content, err = readPages(c.frozen, pages, content[:0])
		if err == nil && len(content) < len(pages)*pageSize {
			err = fmt.Errorf("%w: a page of %d to %d is missing", eventlog.ErrCorrupt, pages[0], pages[len(pages)-1])
		}
		if err != nil {
			return 0, c.log.diagnose(err)
		}
		if _, err := aside.Write(content); err != nil {
			return 0, err
		}
	}
	if err := c.thaw(); err != nil {
		return 0, c.log.diagnose(err)
	}
	if _, err := aside.Seek(0, io.SeekStart); err != nil {
		return 0, err
	}
	for pages := range slices.Chunk(last, copyPages) {
		if err := ctx.Err(); err != nil {
			return 0, err
		}
		content = content[:len(pages)*pageSize]
		if _, err := io.ReadFull(aside, content); err != nil {
			return 0, err
		}
		if err := eachRun(pages, content, withoutMark(fn)); err != nil {
			return 0, err
		}
	}
	return c.size, nil
}

// removeAsides removes files that a process has left which was killed during Rest.
func removeAsides(path string) error {
	found, err := durable.Match(filepath.Dir(path), filepath.Base(path)+asideSuffix)
	for _, file := range found {
		if filepath.Base(file) != layout.LessorTerm {
			err = errors.Join(err, os.Remove(file))
		}
	}
	return err
}

// readPages appends the content of pages, which are sorted, to dst. It stops at the end
// of the database.
func readPages(c *conn, pages []int64, dst []byte) ([]byte, error) {
	for _, page := range pages {
		before := len(dst)
		err := c.query(func(r row) error {
			dst = append(dst, blob(r[0])...)
			return nil
		}, selectPage, page)
		if err != nil || len(dst) == before {
			return dst, err
		}
		if len(dst) != before+pageSize {
			return dst, fmt.Errorf("%w: page %d has %d bytes", eventlog.ErrCorrupt, page, len(dst)-before)
		}
	}
	return dst, nil
}

// eachRun calls fn with each run of consecutive pages.
func eachRun(pages []int64, content []byte, fn func(first int64, content []byte) error) error {
	for len(pages) > 0 {
		n := run(pages)
		if err := fn(pages[0], content[:n*pageSize]); err != nil {
			return err
		}
		pages, content = pages[n:], content[n*pageSize:]
	}
	return nil
}

// pageSet is a set of page numbers.
type pageSet struct {
	bits  []uint64
	count int
}

func (s *pageSet) add(page int64) {
	word, bit := int(page/64), uint64(1)<<(page%64)
	if word >= len(s.bits) {
		s.bits = append(s.bits, make([]uint64, word+1-len(s.bits))...)
	}
	if s.bits[word]&bit == 0 {
		s.bits[word] |= bit
		s.count++
	}
}

// pages returns the pages up to newest, in order.
func (s *pageSet) pages(newest int64) []int64 {
	all := make([]int64, 0, s.count)
	for i, word := range s.bits {
		for ; word != 0; word &= word - 1 {
			if page := int64(i)*64 + int64(bits.TrailingZeros64(word)); page <= newest {
				all = append(all, page)
			}
		}
	}
	return all
}
