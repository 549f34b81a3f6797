package continuous

import (
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/backup/lineage"
	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/eventlog/bump"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/testaid"
)

// Without a data directory, only a running server can tell.
func TestEmptiedBucketRaisesAlarm(t *testing.T) {
	m := newMemBucket()
	s := newServer(t, m, "a")
	expect := func(want bool) {
		t.Helper()
		s.audited = time.Time{}
		if s.sync(); s.vanished != want {
			t.Fatalf("the alarm is %t", s.vanished)
		}
	}
	expect(false)
	intact := m.objects
	part := m.names(provenSuffix)[0] // as if its upload had been in flight
	m.objects = map[string][]byte{part: intact[part]}
	expect(true)
	expect(true)
	m.objects = intact
	expect(false)
}

// An idle replacement in another directory may still be running.
func TestDataLeavesBackupToCopyElsewhere(t *testing.T) {
	m := newMemBucket()
	s := newServer(t, m, "a")
	s.DataDir = t.TempDir()
	s.put("a", "")
	s.sync()
	for writer, dir := range []string{t.TempDir(), s.DataDir} {
		for _, h := range []header{
			{Name: "timeline-00000002", ID: "copy", Data: lineage.RestoredName("a"), Fresh: true, Revision: bump.Restore},
			{Name: []string{"writer-00000002", "writer-00000003"}[writer], Home: homeOf(system.Host{}, dir)},
		} {
			m.objects[h.Name] = frame{header: h}.encode()
		}
		if s.restart(s.Options); dir != s.DataDir {
			expectError(t, s.flush(), "A restored copy has replaced")
		}
	}
	s.sync()
	s.expect(Query{}, s.live())
}

// A file that is rewritten in place can be empty after a power cut, and a takeover then passes for a gap.
func TestTakeoverIsRecordedAtomically(t *testing.T) {
	s := newServer(t, newMemBucket(), "a")
	s.DataDir = t.TempDir()
	s.sync()
	before, err := os.Open(filepath.Join(s.DataDir, layout.BackupLocation))
	testaid.Must(t, err)
	defer before.Close()
	s.rememberLoss()
	if text, err := io.ReadAll(before); string(text) != "bucket" {
		t.Errorf("the marker was rewritten in place: %q, %v", text, err)
	}
	if s.restart(s.Options); !s.hasLost() {
		t.Error("a restart forgets the takeover")
	}
}
