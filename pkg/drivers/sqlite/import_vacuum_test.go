package sqlite

import (
	"bytes"
	"math"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/layout"
)

// inspected returns the rows that SQLite finds in the database in dir, and the problems
// that it reports.
func inspected(t *testing.T, dir string) (rows []Stored, wrong []string) {
	t.Helper()
	in, err := Inspect(dir)
	if err != nil {
		t.Fatal(err)
	}
	if err := in.Integrity(t.Context(), math.MaxInt32, func(s string) { wrong = append(wrong, s) }); err != nil {
		t.Error(err)
	}
	if err := in.Rows(t.Context(), math.MinInt64, math.MaxInt, func(s *Stored) error { rows = append(rows, *s); return nil }); err != nil {
		t.Error(err)
	}
	if err := in.Close(); err != nil {
		t.Fatal(err)
	}
	return rows, wrong
}

// TestImportThenVacuum: SQLite can write to an imported database, and can make it smaller
// by moving pages.
func TestImportThenVacuum(t *testing.T) {
	dir := t.TempDir()
	im, err := NewImporter(ImportOptions{Dir: dir})
	if err != nil {
		t.Fatal(err)
	}
	const n = 3000
	id := eventlog.NewBatchID()
	var freed []int64
	for seq := int64(1); seq <= n; seq++ {
		r := &eventlog.Record{
			Seq: seq, Position: eventlog.Position(seq), Kind: eventlog.KindPut, Revision: eventlog.Revision{Main: seq + 1},
			Key: []byte("k"), Value: bytes.Repeat([]byte{byte(seq)}, int(seq*seq%9000)), CreateRevision: 2, Version: seq,
		}
		if err := im.Add(r, &id); err != nil {
			t.Fatal(err)
		}
		if seq < n/2 {
			freed = append(freed, seq)
		}
	}
	if err := im.Finish(eventlog.Head{Position: n, Seq: n, Revision: n + 1}); err != nil {
		t.Fatal(err)
	}
	l := mustOpen(t, dir)
	if _, err := l.Load(t.Context(), func(*eventlog.Record) error { return nil }); err != nil {
		t.Fatal(err)
	}
	want := rowsOf(t, l)[n/2-1:]
	l.writerDo(t, func() { l.head.compaction = l.head.seq }) // as if the newest record were a compaction
	if err := l.Compact(t.Context(), freed); err != nil {
		t.Fatal(err)
	}
	if err := l.Defragment(t.Context(), eventlog.Erase); err != nil {
		t.Fatal(err)
	}
	if got := rowsOf(t, l); !reflect.DeepEqual(got, want) {
		t.Errorf("%d rows, or others; want %d", len(got), len(want))
	}
	appendRandom(t, l, 500, 3000)
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	info, err := os.Stat(filepath.Join(dir, layout.Database))
	if err != nil {
		t.Fatal(err)
	}
	if rows, wrong := inspected(t, dir); len(wrong) > 0 || len(rows) != n/2+1+500 || info.Size() > 12<<20 {
		t.Errorf("%d rows in %d bytes, %q", len(rows), info.Size(), wrong)
	}
}
