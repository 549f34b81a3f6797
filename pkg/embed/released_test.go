package embed

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/keelson-io/keelson/internal/backup/protection"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/testaid"
)

// TestReleasedCheckpoint opens a data directory of release ff0d5a77. Its lease 7 has a TTL of an hour, and its checkpoint says that a
// minute of that has passed. The checkpoint counts only together with the file that has the lessor's term.
func TestReleasedCheckpoint(t *testing.T) {
	for name, hasTerm := range map[string]bool{"with the term": true, "without the term": false} {
		t.Run(name, func(t *testing.T) {
			dir := testaid.ShortDir(t)
			testaid.Must(t, os.CopyFS(dir, os.DirFS("testdata/ff0d5a77/sqlite")))
			if !hasTerm {
				testaid.Must(t, os.Remove(filepath.Join(dir, layout.LessorTerm)))
			}
			s, _ := start(t, Config{DataDir: dir})
			lease, err := clientOf(t, s).TimeToLive(t.Context(), 7)
			testaid.Must(t, err)
			if inherited := lease.TTL <= 3550; inherited != hasTerm || lease.TTL < 3400 {
				t.Errorf("the lease has %d s left", lease.TTL)
			}
		})
	}
}

// TestReleasedRetentions reads the record of a server of release ff0d5a77 that kept more snapshots than the default.
func TestReleasedRetentions(t *testing.T) {
	dir := t.TempDir()
	testaid.Must(t, os.CopyFS(dir, os.DirFS("testdata/ff0d5a77/sqlite")))
	record := protection.OfSelf(filepath.Join(dir, layout.Retentions), nil)
	known, _ := record(t.Context(), protection.Own{}, true) // the error only says that the answer is final
	if len(known.Expected) != 1 || known.Expected[0] != protection.SnapshotRetention {
		t.Errorf("the expected settings are %q", known.Expected)
	}
}

// TestReleasedLastDatastore pins the record of a shared database, as release ff0d5a77 writes it.
func TestReleasedLastDatastore(t *testing.T) {
	const released = "testdata/ff0d5a77"
	want := lastDatastore{url: "postgres://keelson@127.0.0.1:25432/postgres?sslmode=disable", name: "57baf80130d44f84"}
	if got, found := readLastDatastore(released); !found || got != want {
		t.Errorf("got %+v, %t; want %+v", got, found, want)
	}
	dir := t.TempDir()
	testaid.Must(t, want.save(dir))
	stored, err := os.ReadFile(filepath.Join(released, layout.LastDatastore))
	testaid.Must(t, err)
	again, err := os.ReadFile(filepath.Join(dir, layout.LastDatastore))
	if err != nil || !bytes.Equal(again, stored) {
		t.Errorf("the format has changed: %q, %v", again, err)
	}
}
