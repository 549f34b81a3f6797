package sqlite

import (
	"bytes"
	"errors"
	mathrand "math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/sqlitefile"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// TestTree: a tree has the rows that SQLite finds, with and without overflow pages,
// around the sizes at which they need another page.
func TestTree(t *testing.T) {
	t.Parallel()
	l := mustOpen(t, t.TempDir())
	defer l.Close()
	for size := range 40 {
		appendRandom(t, l, 1, size)
	}
	for pages := range 3 {
		for size := 3960; size <= 4100; size += tier.Cases(1, 7) {
			appendRandom(t, l, 1, size+pages*(pageSize-4))
		}
	}
	appendRandom(t, l, 3000, 10) // enough leaves for two levels of inner pages
	appendRandom(t, l, 1500, 3000)
	l.writerDo(t, func() { l.head.compaction = l.head.seq }) // as if the newest record were a compaction
	if err := l.Compact(t.Context(), []int64{1, 2, 3, 30, 31, 32, 33, 2000, 4000}); err != nil {
		t.Fatal(err)
	}
	if err := l.Checkpoint(t.Context()); err != nil {
		t.Fatal(err)
	}
	want := rowsOf(t, l)
	tree, err := l.tree(nil)
	if err != nil || tree == nil {
		t.Fatalf("%v, %v", tree, err)
	}
	newest := l.head.seq
	for _, width := range []int64{newest + 1, 97, 1000} {
		var got []eventlog.Row
		for from := int64(0); from <= newest; from += width {
			err := tree.Rows(from, from+width, func(s *sqlitefile.Row) error {
				r := eventlog.Row{Seq: s.Seq}
				for to, column := range map[*[]byte][]byte{&r.Header: s.Header, &r.Key: s.Key, &r.Batch: s.Batch, &r.Value: s.Value} {
					if column != nil {
						*to = append([]byte{}, column...)
					}
				}
				got = append(got, r)
				return nil
			})
			if err != nil {
				t.Fatal(err)
			}
		}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%d rows in ranges of %d; SQLite has others, %d", len(got), width, len(want))
		}
	}
}

// TestTreeWithoutValues: a load gets whole keys, wherever they end, and reads no page that
// has only a value.
func TestTreeWithoutValues(t *testing.T) {
	t.Parallel()
	l := mustOpen(t, t.TempDir())
	defer l.Close()
	b := eventlog.Batch{ID: eventlog.NewBatchID()}
	const rows, shortKeys = 600, 300
	for seq := int64(1); seq <= rows; seq++ { // the leaf has localMin bytes of each row
		b.Records = append(b.Records, eventlog.Record{
			Kind: eventlog.KindPut, Seq: seq, Position: 1, Key: bytes.Repeat([]byte("k"), int(seq)), Value: make([]byte, 3*pageSize-seq),
			Revision: eventlog.Revision{Main: 2, Sub: seq}, CreateRevision: 2, Version: 1,
		})
	}
	if err := errors.Join(l.Append(t.Context(), &b), l.Checkpoint(t.Context())); err != nil {
		t.Fatal(err)
	}
	file := &testaid.CountingReader{ReaderAt: l.probe}
	tree, err := sqlitefile.OpenTree(file, l.pages.Root, nil)
	if err != nil {
		t.Fatal(err)
	}
	tree.SkipValues = true
	n := 0
	err = tree.Rows(1, rows+1, func(s *sqlitefile.Row) error {
		r, err := loadRow(s)
		if want := b.Records[n]; !bytes.Equal(r.Key, want.Key) || r.ValueBytes != len(want.Value) {
			t.Errorf("record %d has a key of %d bytes and a value of %d", r.Seq, len(r.Key), r.ValueBytes)
		}
		if n++; n == shortKeys && file.Reads > shortKeys/4 {
			t.Errorf("%d reads for %d rows with short keys", file.Reads, n)
		}
		return err
	})
	if err != nil || n != rows {
		t.Errorf("%d rows, %v", n, err)
	}
}

// TestOtherPages: a file with pages that another program has rebuilt is read by SQLite.
func TestOtherPages(t *testing.T) {
	dir := t.TempDir()
	l := mustOpen(t, dir)
	appendRandom(t, l, 100, 100)
	want := rowsOf(t, l)
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	c, err := openConn(filepath.Join(dir, layout.Database), "PRAGMA journal_mode=DELETE", "PRAGMA page_size=8192", "VACUUM", "PRAGMA journal_mode=WAL")
	if err != nil {
		t.Fatal(err)
	}
	if err := c.close(); err != nil {
		t.Fatal(err)
	}
	l = mustOpen(t, dir)
	defer l.Close()
	if head, err := l.Load(t.Context(), func(*eventlog.Record) error { return nil }); err != nil || head.Seq != 100 || !reflect.DeepEqual(rowsOf(t, l), want) {
		t.Errorf("Load: %+v, %v", head, err)
	}
	if c, err := l.Copy(t.Context()); !errors.Is(err, ErrForeign) {
		t.Errorf("Copy: %v, %v", c, err)
	}
}

// TestVerifyDamage changes a byte of a database, again and again. Verification must
// refuse the database or find the same data as before.
func TestVerifyDamage(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	l := mustOpen(t, dir)
	appendRandom(t, l, 200, 100)
	appendRandom(t, l, 200, 900)
	appendRandom(t, l, 5, 9000)
	l.writerDo(t, func() { l.head.compaction = l.head.seq }) // as if the newest record were a compaction
	if err := l.Compact(t.Context(), []int64{5, 6, 7, 300}); err != nil {
		t.Fatal(err)
	}
	want := rowsOf(t, l)
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, layout.Database)
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	random, refused := mathrand.New(mathrand.NewPCG(1, 2)), 0
	flips := tier.Cases(400, 24)
	for i := range flips {
		at, bit := random.IntN(len(whole)), byte(1)<<random.IntN(8)
		if i%2 == 0 { // bytes that describe the content of the page
			at = at/pageSize*pageSize + at%12
		}
		damaged := append([]byte{}, whole...)
		damaged[at] ^= bit
		if err := os.WriteFile(path, damaged, 0o600); err != nil {
			t.Fatal(err)
		}
		l, err := Open(t.Context(), Options{Dir: dir, Logger: testaid.NoLog()})
		if err == nil {
			var head eventlog.Head
			if head, err = l.verify(t.Context()); err == nil && (head.Seq != 405 || !reflect.DeepEqual(rowsOf(t, l), want)) {
				t.Errorf("bit %#x of byte %d (page %d, %d) was changed, and the rows differ", bit, at, at/pageSize+1, at%pageSize)
			}
			if err := l.Close(); err != nil {
				t.Fatal(err)
			}
		}
		if err != nil {
			refused++
			if !errors.Is(err, eventlog.ErrCorrupt) && !errors.Is(err, ErrForeign) && !errors.Is(err, ErrNewer) {
				t.Errorf("bit %#x of byte %d: %v", bit, at, err)
			}
		}
	}
	if refused < flips/4 {
		t.Errorf("only %d of %d were refused", refused, flips)
	}
}
