package witness

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
)

// newRecord returns a directory with so many versions, and a store that has seen them.
func newRecord(t *testing.T, versions uint64) (string, *Store) {
	t.Helper()
	dir := t.TempDir()
	s := NewStore(Open(dir), 1, 2)
	for serial := range versions {
		testaid.Must(t, s.Swap(t.Context(), Record{Serial: serial, Term: serial + 1}))
	}
	return dir, s
}

// hooked lets a test intercept a bucket's calls.
type hooked struct {
	Bucket
	gets    int
	created func(error) error
}

func (h *hooked) Get(ctx context.Context, name string) ([]byte, error) {
	h.gets++
	return h.Bucket.Get(ctx, name)
}

func (h *hooked) Create(ctx context.Context, name string, data []byte) error {
	return h.created(h.Bucket.Create(ctx, name, data))
}

func TestReadFindsTheNewest(t *testing.T) {
	dir, writer := newRecord(t, 0)
	if _, err := writer.Read(t.Context()); !errors.Is(err, ErrMissing) {
		t.Fatalf("without a record: %v", err)
	}
	for serial := range uint64(70) {
		testaid.Must(t, writer.Swap(t.Context(), Record{Serial: serial, Term: serial + 1}))
		bucket := &hooked{Bucket: writer.bucket}
		r, err := NewStore(bucket, 1, 2).Read(t.Context())
		if err != nil || r.Serial != serial+1 || r.Term != serial+1 || bucket.gets > 30 {
			t.Fatalf("with %d versions in %s: %+v, %v, after %d requests", serial+1, dir, r, err, bucket.gets)
		}
	}
}

func TestOneWriterWins(t *testing.T) {
	dir, _ := newRecord(t, 1)
	for serial := uint64(1); serial <= 10; serial++ {
		var winners atomic.Int64
		var writing sync.WaitGroup
		for range 4 {
			writing.Go(func() {
				switch err := NewStore(Open(dir), 1, 2).Swap(t.Context(), Record{Serial: serial}); { // equal contents
				case err == nil:
					winners.Add(1)
				case !errors.Is(err, ErrConflict):
					t.Error(err)
				}
			})
		}
		if writing.Wait(); winners.Load() != 1 {
			t.Fatalf("%d writers have replaced version %d", winners.Load(), serial)
		}
	}
}

func TestSwapOutcomes(t *testing.T) {
	_, s := newRecord(t, 1)
	bucket := &hooked{Bucket: s.bucket, created: func(error) error { return fs.ErrExist }}
	s.bucket = bucket
	if err := s.Swap(t.Context(), Record{Serial: 1}); err != nil {
		t.Errorf("a retransmitted request that has succeeded: %v", err)
	}
	bucket.created = func(error) error { return context.DeadlineExceeded }
	if err := s.Swap(t.Context(), Record{Serial: 2}); err == nil || errors.Is(err, ErrConflict) {
		t.Errorf("a request whose answer is lost: %v, want an unknown outcome", err)
	}
}

func TestUnmountedShare(t *testing.T) {
	dir, s := newRecord(t, 2)
	share := filepath.Join(t.TempDir(), "share")
	testaid.Must(t, os.Rename(dir, share))
	if err := s.Swap(t.Context(), Record{Serial: 2}); err == nil || !strings.Contains(err.Error(), "mount the share") {
		t.Errorf("a swap without the directory: %v", err)
	}
	testaid.Must(t, os.Mkdir(dir, 0o700)) // fails if the swap has created it
	if _, err := s.Read(t.Context()); !errors.Is(err, ErrMissing) {
		t.Errorf("a read in the mount point: %v", err)
	}
	if err := s.Swap(t.Context(), Record{Serial: 2}); !errors.Is(err, ErrMissing) {
		t.Errorf("a swap in the mount point: %v", err)
	}
	testaid.Must(t, errors.Join(os.RemoveAll(dir), os.Rename(share, dir)))
	if r, err := s.Read(t.Context()); err != nil || r.Serial != 2 {
		t.Errorf("once the share is back: %+v, %v", r, err)
	}
}

func TestDamagedRecord(t *testing.T) {
	for name, damage := range map[string]func(newest Record) []byte{
		"empty":          func(Record) []byte { return nil },
		"a changed term": func(r Record) []byte { return []byte(strings.Replace(string(r.encode()), `"term":2`, `"term":1`, 1)) },
		"another's":      func(r Record) []byte { r.Witness++; return r.encode() },
		"rewritten":      func(r Record) []byte { r.Nonce = "other"; return r.encode() },
	} {
		dir, s := newRecord(t, 2)
		testaid.Must(t, os.WriteFile(filepath.Join(dir, s.name(2)), damage(s.seen), 0o600))
		if r, err := s.Read(t.Context()); !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: %+v, %v", name, r, err)
		}
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(Record{Cluster: 1, Witness: 2, Serial: 3, Nonce: "n", Term: 4, Vote: 5, Last: Entry{4, 6}, Pin: 5}.encode())
	f.Fuzz(func(t *testing.T, data []byte) {
		if r, err := decode(data); err == nil && string(r.encode()) != string(data) || err != nil && !errors.Is(err, ErrDamaged) {
			t.Errorf("%q: %+v, %v", data, r, err)
		}
	})
}
