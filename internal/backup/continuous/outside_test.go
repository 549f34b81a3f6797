package continuous

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/keelson-io/keelson/internal/backup/agekey"
	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/internal/testaid"
)

func TestVolumeMountedLate(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "backup")
	s := newServer(t, objstore.Directory(dir), "a")
	s.put("a", "1")
	s.sync()
	testaid.Must(t, os.Rename(dir, dir+".volume"))
	s.Bucket = objstore.Directory(dir)
	s.restart(s.Options)
	s.put("a", "2")
	s.sync()
	testaid.Must(t, errors.Join(os.RemoveAll(dir), os.Rename(dir+".volume", dir)))
	s.put("a", "3")
	testaid.Must(t, s.flush())
	for revision, want := range s.states {
		s.expect(Query{Revision: revision}, want)
	}
	s.sync()
	s.expectReasons(reasonFirst)
}

func TestDataWithoutKeysIsProtected(t *testing.T) {
	m := newMemBucket()
	a := newServer(t, m, "a")
	_, err := a.Store.LeaseGrant(t.Context(), 1, 60)
	testaid.Must(t, err)
	a.sync()
	if err := newServer(t, m, "b").flush(); !errors.Is(err, errConflict) {
		t.Error(err)
	}
}

func TestForgottenEncryption(t *testing.T) {
	id, err := age.GenerateX25519Identity()
	testaid.Must(t, err)
	m := newMemBucket()
	s := newServer(t, m, "a")
	s.Keys, err = agekey.Load(id.Recipient().String(), "")
	testaid.Must(t, err)
	s.put("a", "")
	s.restart(s.Options)
	s.sync()
	before, keys := m.names(""), s.Keys

	s.Keys = agekey.Keys{}
	s.restart(s.Options)
	s.put("b", "")
	if err := s.flush(); !errors.Is(err, errConflict) || !slices.Equal(m.names(""), before) {
		t.Fatalf("without the key: %v; the objects were %q and are %q", err, before, m.names(""))
	}

	s.Keys = keys
	s.restart(s.Options)
	s.sync()
	b, err := Open(t.Context(), m, keys)
	testaid.Must(t, err)
	timelines, err := b.Timelines(t.Context())
	testaid.Must(t, err)
	if len(timelines) != 1 || !timelines[0].Encrypted || timelines[0].Newest.Revision != 3 {
		t.Errorf("with the key again: %+v", timelines)
	}
}

func TestBetweenTimelines(t *testing.T) {
	m := newMemBucket()
	old, next := newServer(t, m, "same"), newServer(t, &faulty{Bucket: m, failAt: 1}, "same")
	revision := old.put("a", "old")
	old.sync()
	next.clock.Add(100)
	expectError(t, next.flush(), "injected")
	next.put("a", "during the outage")
	during := next.Now()
	next.clock.Add(100)
	next.sync()
	_, err := read(t, m, old.Keys, Query{At: during})
	expectError(t, err, "has a gap at that time")
	src, err := read(t, m, old.Keys, Query{At: during.Add(-50 * time.Second)})
	testaid.Must(t, err)
	if dump(t, src) != old.states[revision] || len(src.Warnings) != 1 {
		t.Errorf("warnings: %q", src.Warnings)
	}

	src, err = read(t, m, old.Keys, Query{At: during, Timeline: 1})
	testaid.Must(t, err)
	if dump(t, src) != old.states[revision] || len(src.Warnings) != 1 || !strings.HasPrefix(src.Warnings[0], "timeline 1 ends before that time") {
		t.Errorf("with a timeline, the warnings are %q", src.Warnings)
	}

	// A lost manifest does not silently select the earlier timeline.
	delete(m.objects, m.names("t00000002-full-")[0])
	_, err = read(t, m, old.Keys, Query{})
	expectError(t, err, "keelson get select it with --timeline")
	old.expect(Query{Timeline: 1}, old.states[revision])
}

func TestFullCopyFromClockThatIsBehind(t *testing.T) {
	const start = 1_700_000_000
	m := newMemBucket()
	s := newServer(t, m, "a")
	s.clock.Store(start)
	revision := s.put("a", "good")
	s.sync()
	at, first := s.Now(), m.names("-full-")[0]
	s.put("a", "mistake")
	s.clock.Store(60)
	s.sync()
	s.clock.Store(start + 100)
	s.sync()
	s.expect(Query{At: at}, s.states[revision])
	if !slices.Contains(m.names("-full-"), first) {
		t.Errorf("%s was removed within the retention", first)
	}
}

// TestForgottenEncryptionWithoutWrites: only the newest full copy shows that encryption was turned on.
func TestForgottenEncryptionWithoutWrites(t *testing.T) {
	id, err := age.GenerateX25519Identity()
	testaid.Must(t, err)
	s := newServer(t, newMemBucket(), "a")
	s.put("a", "")
	s.sync()
	s.Keys, err = agekey.Load(id.Recipient().String(), "")
	testaid.Must(t, err)
	s.restart(s.Options)
	s.sync()

	s.Keys = agekey.Keys{}
	s.restart(s.Options)
	s.put("secret", "")
	expectError(t, s.flush(), "the backup is encrypted")
}
