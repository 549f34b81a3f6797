package lineage

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/internal/testaid"
)

// TestReleasedRecords reads the records that release 0fae28b wrote before and after a restore. Never write these files again.
func TestReleasedRecords(t *testing.T) {
	const dir = "testdata/format1"
	entries, err := os.ReadDir(dir)
	testaid.Must(t, err)
	var names []string
	for _, e := range entries {
		names = append(names, e.Name())
	}
	records, err := Read(t.Context(), objstore.Directory(dir), names, nil)
	if err != nil || len(records) != len(names)-1 { // one is the data directory's
		t.Fatalf("%d records in %q: %v", len(records), names, err)
	}
	for _, r := range records {
		stored, err := os.ReadFile(filepath.Join(dir, r.Name()))
		if !bytes.Equal(r.encode(), stored) {
			t.Errorf("a record has lost its name or a field: %v\n%s", err, r.encode())
		}
	}
	first, own := records[0], records.Own(Here(system.Host{}, "edge-1", "default", "/srv/data"))
	if first.Began != Created || own.Began != Restored || own.Series != Load(dir).Series || !Descends(own.Data, first.Data) ||
		!slices.Equal(records.Ancestry(own.Series), []string{own.Series, first.Series}) {
		t.Errorf("the server's own record is %+v, after %+v", own, first)
	}
}
