package sqlitefile

import (
	"bytes"
	"encoding/binary"
	"errors"
	"runtime"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid"
)

// TestLongRowDamage: a damaged row claims to be long, but its pages end early or form a
// loop. It is refused. No memory is allocated, and nothing is read, for the missing
// pages.
func TestLongRowDamage(t *testing.T) {
	const pages = 1000
	for name, c := range map[string]struct {
		next func(page int) int // the next page, as an overflow page names it; the first one is 3
		size int
		want string
	}{
		"itself":     {func(page int) int { return page }, maxPayload, "form a loop"},
		"a circle":   {func(page int) int { return 3 + (page-2)%(pages-2) }, maxPayload, "form a loop"},
		"in the end": {func(page int) int { return min(page+1, pages) }, maxPayload, "form a loop"},
		"ends":       {func(page int) int { return (page + 1) % (pages + 1) }, maxPayload, "page 0 of the database"},
		"too many":   {func(page int) int { return page + 1 }, PageSize, "more pages"},
		"too long":   {func(page int) int { return page + 1 }, maxPayload + 1, "beyond its end"},
		"negative":   {func(page int) int { return page + 1 }, -1, "beyond its end"},
	} {
		t.Run(name, func(t *testing.T) {
			content := make([]byte, pages*PageSize)
			leaf := content[PageSize : 2*PageSize]
			leaf[0], leaf[4] = leafKind, 1 // one cell
			const at = 1000
			binary.BigEndian.PutUint16(leaf[leafHeader:], at)
			cell := append(sqliteVarint(int64(c.size)), 1)
			copy(leaf[at:], cell)
			if size := c.size; size > localMax {
				local := localMin + (size-localMin)%overflowSize
				if local > localMax {
					local = localMin
				}
				binary.BigEndian.PutUint32(leaf[at+len(cell)+local:], 3)
			}
			for page := 3; page <= pages; page++ {
				binary.BigEndian.PutUint32(content[(page-1)*PageSize:], uint32(c.next(page)))
			}
			file := &testaid.CountingReader{ReaderAt: bytes.NewReader(content)}
			tree, err := OpenTree(file, 2, nil)
			if err != nil {
				t.Fatal(err)
			}
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			err = tree.Rows(0, 10, func(*Row) error { return errors.New("it was taken for a row") })
			runtime.ReadMemStats(&after)
			if !errors.Is(err, eventlog.ErrCorrupt) || !strings.Contains(err.Error(), c.want) {
				t.Errorf("%v, want %q", err, c.want)
			}
			if took := after.TotalAlloc - before.TotalAlloc; file.Reads > 3*pages || took > 20*pages*PageSize {
				t.Errorf("%d reads and %d bytes of memory for %d pages", file.Reads, took, pages)
			}
		})
	}
}

// sqliteVarint encodes v in nine bytes, which varint can decode.
func sqliteVarint(v int64) []byte {
	u := uint64(v)
	b := make([]byte, 9)
	b[8] = byte(u)
	u >>= 8
	for i := 7; i >= 0; i-- {
		b[i] = byte(u&0x7f) | 0x80
		u >>= 7
	}
	return b
}
