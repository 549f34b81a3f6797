package sqlite

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/base/hints"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/sqlitefile"
)

// CheckPages makes sure that the file's pages have the format that keelson gives them. A
// file with other pages is read only through SQLite, and cannot be copied to other nodes.
// The error is an ErrForeign that says what to do.
func (l *Log) CheckPages() error {
	size, reserved, err := sqlitefile.PageFormat(l.probe)
	if err != nil || size == pageSize && reserved == 0 {
		return err
	}
	err = fmt.Errorf("%w: another program has changed its pages to %d bytes, %d of them reserved, from %d, so it cannot be copied to other nodes",
		ErrForeign, size, reserved, pageSize)
	return advice.Hint(err, "; to rebuild them, stop keelson and run: %s", hints.RepairCommand(l.path))
}

const selectRoot = "SELECT rootpage FROM sqlite_schema WHERE name = 'log'"

// tree returns table log as it is in the file. It returns nil if the WAL has newer pages,
// or if only SQLite can read the file. The caller must hold the token while it uses the
// tree. used may be nil.
func (l *Log) tree(used *sqlitefile.PageSet) (*sqlitefile.Tree, error) {
	if err := l.CheckPages(); errors.Is(err, ErrForeign) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	wal, err := l.writer.ints("PRAGMA wal_checkpoint(NOOP)") // busy, frames, copied
	if err != nil || wal[1] != wal[2] {
		return nil, err
	}
	root, err := l.writer.int(selectRoot)
	if err != nil {
		return nil, err
	}
	return sqlitefile.OpenTree(l.probe, root, used)
}

// treeRange returns a rangeReader that converts the rows of t with row.
func (l *Log) treeRange(t *sqlitefile.Tree, row func(*sqlitefile.Row) (eventlog.Record, error)) rangeReader {
	return func(ctx context.Context, from, to int64) ([]*eventlog.Record, error) {
		if err := errors.Join(l.check(), ctx.Err()); err != nil {
			return nil, err
		}
		var records []*eventlog.Record
		var some []eventlog.Record // allocated together
		err := t.Rows(from, to, func(s *sqlitefile.Row) error {
			r, err := row(s)
			if err != nil {
				return err
			}
			if len(some) == cap(some) {
				some = make([]eventlog.Record, 0, 256)
			}
			some = append(some, r)
			records = append(records, &some[len(some)-1])
			return nil
		})
		if errors.Is(err, fs.ErrClosed) {
			err = eventlog.ErrClosed
		}
		return records, err
	}
}

// loadRow returns the record without its value, which it does not verify.
func loadRow(s *sqlitefile.Row) (eventlog.Record, error) {
	r, err := s.Loaded()
	r.Key = bytes.Clone(r.Key)
	return r, err
}

// verify is a Load that verifies everything, in a log that was just opened.
func (l *Log) verify(ctx context.Context) (eventlog.Head, error) {
	if err := l.acquire(ctx); err != nil {
		return eventlog.Head{}, err
	}
	defer l.release()
	pages, err := l.writer.int("PRAGMA page_count")
	if err != nil {
		return eventlog.Head{}, err
	}
	used := sqlitefile.NewPageSet(pages)
	t, err := l.tree(used)
	if err == nil && t == nil {
		err = errors.New("another program reads the database, or has changed its pages")
	}
	if err != nil {
		return eventlog.Head{}, err
	}
	ld, err := l.loadAll(ctx, l.treeRange(t, verifyRow), func(*eventlog.Record) error { return nil })
	if err != nil {
		return eventlog.Head{}, err
	}
	return ld.Newest, sqlitefile.VerifyFreelist(l.probe, used)
}

// verifyRow verifies each column, and returns the record without key and value.
func verifyRow(s *sqlitefile.Row) (eventlog.Record, error) {
	r, err := s.Record()
	r.Key, r.Value = nil, nil
	if err == nil && s.Revision != r.Revision.Main {
		err = fmt.Errorf("%w: record %d has revision %d in its column, but %d in its header", eventlog.ErrCorrupt, r.Seq, s.Revision, r.Revision.Main)
	}
	if err == nil && s.Batch != nil {
		_, err = s.BatchID()
	}
	return r, err
}
