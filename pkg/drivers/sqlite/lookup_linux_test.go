package sqlite

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/sqlitefile"
)

// TestMapping: after some reads, values are found in the mapped file. If the file becomes
// shorter, values beyond its end are not found.
func TestMapping(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	l := mustOpen(t, dir)
	const rows = 3000
	b := eventlog.Batch{ID: eventlog.NewBatchID()}
	f := fetch{seqs: make([]int64, rows), values: make([][]byte, rows)}
	for i := range f.seqs {
		f.seqs[i] = int64(i) + 1
		b.Records = append(b.Records, eventlog.Record{
			Kind: eventlog.KindPut, Seq: f.seqs[i], Position: 1, Key: []byte("k"), Value: valueOf(f.seqs[i]),
			Revision: eventlog.Revision{Main: 2, Sub: int64(i)}, CreateRevision: 1, Version: 1,
		})
	}
	if err := l.Append(t.Context(), &b); err != nil {
		t.Fatal(err)
	}
	root := l.pages.Root
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	file, err := os.OpenFile(filepath.Join(dir, layout.Database), os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	succeeds(t, file.Sync())
	succeeds(t, unix.Fadvise(int(file.Fd()), 0, 0, unix.FADV_DONTNEED))
	p := sqlitefile.NewLookup(file)
	p.Root = root
	found := func() int {
		f.order = f.order[:0]
		for i := range f.seqs {
			f.order = append(f.order, i)
		}
		clear(f.values)
		f.order = p.Values(f.seqs, f.order, f.values, nil)
		n := 0
		for i, value := range f.values {
			if value != nil {
				n++
				if !bytes.Equal(value, valueOf(f.seqs[i])) {
					t.Fatalf("record %d has %d bytes, want %d", f.seqs[i], len(value), len(valueOf(f.seqs[i])))
				}
			}
		}
		if n != rows-len(f.order) {
			t.Fatalf("%d values are found, and %d are said to be missing", n, len(f.order))
		}
		return n
	}
	for range 3 { // the first time, values come from the disk in several passes
		if n := found(); n != rows {
			t.Fatalf("%d of %d values are found", n, rows)
		}
	}
	if !mapped(t, file) {
		t.Error("nothing is mapped")
	}
	info, err := file.Stat()
	if err != nil {
		t.Fatal(err)
	}
	if err := file.Truncate(info.Size() / 4); err != nil { // less than is mapped
		t.Fatal(err)
	}
	if n := found(); n < rows/8 || n > rows*3/8 {
		t.Errorf("%d of %d values are found in a quarter of the file", n, rows)
	}
	p.Close()
	if n := found(); n != 0 {
		t.Errorf("%d values are found after close", n)
	}
}

// mapped reports whether the kernel has mapped any page of the database in file.
func mapped(t *testing.T, file *os.File) bool {
	maps, err := os.ReadFile("/proc/self/smaps")
	succeeds(t, err)
	_, rest, _ := strings.Cut(string(maps), strings.TrimPrefix(file.Name(), os.TempDir())+"\n")
	_, rest, _ = strings.Cut(rest, "Rss:")
	var kib int
	_, err = fmt.Sscan(rest, &kib)
	return err == nil && kib > 0
}
