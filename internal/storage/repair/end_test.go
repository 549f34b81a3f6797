package repair_test

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/keelson-io/keelson/internal/storage/sqlitefile"
	"github.com/keelson-io/keelson/internal/testaid"
)

// A cell count that is too low hides the newest row without leaving a gap.
func TestHiddenNewestRow(t *testing.T) {
	dir := stopped(t)
	log := openLog(t, dir)
	newest, err := log.Head(t.Context())
	testaid.Must(t, err)
	last := int64(newest) + 1
	small := batch(last) // it shares a page with the row before
	small.Records[0].Value = []byte("the newest value")
	testaid.Must(t, log.Append(t.Context(), small))
	testaid.Must(t, log.Close())
	data := read(t, dir, db)
	page := bytes.Index(data, []byte("the newest value")) / sqlitefile.PageSize
	data[page*sqlitefile.PageSize+4]--
	write(t, dir, db, data)

	contains(t, fails(t, "import", "--from", dir, "--to", t.TempDir()), "do not add up")
	contains(t, succeeds(t, advised(t, refusal(t, dir))...), "can hide its newest rows")
	serves(t, dir, last-1, true)
}

// Repairing the source does not change a copy, which would still reuse the lost revisions.
func TestCopyOfSourceWithMissingFile(t *testing.T) {
	dir, target := killed(t, 10), t.TempDir()
	testaid.Must(t, os.Remove(filepath.Join(dir, journal)))
	args := []string{"import", "--from", dir, "--to", target}
	succeeds(t, advised(t, fails(t, args...))...)
	contains(t, succeeds(t, args...), "revision 1000000009, compacted 1000000009, 8 keys")
}
