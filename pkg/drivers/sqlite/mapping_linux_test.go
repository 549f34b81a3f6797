package sqlite

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/pkg/eventlog"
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
	root := l.pages.root
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	file, err := os.OpenFile(filepath.Join(dir, FileName), os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	p := newPages(file)
	p.root = root
	found := func() int {
		f.order = f.order[:0]
		for i := range f.seqs {
			f.order = append(f.order, i)
		}
		clear(f.values)
		p.take(&f)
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
	for range 3 {
		if n := found(); n != rows {
			t.Fatalf("%d of %d values are found", n, rows)
		}
	}
	if p.mapping.used.Load() == 0 {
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
	p.close()
	if n := found(); n != 0 {
		t.Errorf("%d values are found after close", n)
	}
}

// TestMappedMemory: by the kernel's own count, reads all over a file map a third of it.
// The file is written at once, like a copy, so the kernel may cache it in large pieces.
func TestMappedMemory(t *testing.T) {
	t.Parallel()
	const size = 48 << 20
	file, err := os.Create(filepath.Join(t.TempDir(), "mapped-memory"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	if _, err := file.Write(make([]byte, size)); err != nil {
		t.Fatal(err)
	}
	m := newMapping(file)
	defer m.close()
	for _, page := range rand.Perm(size / pageSize) {
		m.page(int64(page))
	}
	if got := resident(t, file); got == 0 || got > size/3 {
		t.Errorf("%d of %d bytes are mapped", got, size)
	}
	m.began = m.began.Add(-2 * roundTime)
	m.tick()
	if got := resident(t, file); got != 0 {
		t.Errorf("%d bytes are mapped after a round without use", got)
	}
}

// resident returns how many bytes of a mapped file count as memory of this process.
func resident(t *testing.T, file *os.File) int {
	t.Helper()
	maps, err := os.ReadFile("/proc/self/smaps")
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(maps), filepath.Base(file.Name()))
	_, rest, _ = strings.Cut(rest, "Rss:")
	var kib int
	if _, err := fmt.Sscan(rest, &kib); err != nil {
		t.Fatalf("the mapping is not in /proc/self/smaps: %v", err)
	}
	return kib << 10
}
