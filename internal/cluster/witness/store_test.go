package witness

import (
	"context"
	"errors"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newRecord returns a directory with so many versions, and a store that has seen them.
func newRecord(t *testing.T, versions uint64) (string, *Store) {
	t.Helper()
	dir := t.TempDir()
	s := NewStore(Open(dir), 1, 2)
	for serial := range versions {
		must(t, s.Swap(t.Context(), Record{Serial: serial, Term: serial + 1}))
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
		must(t, writer.Swap(t.Context(), Record{Serial: serial, Term: serial + 1}))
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
	must(t, os.Rename(dir, share))
	if err := s.Swap(t.Context(), Record{Serial: 2}); err == nil || !strings.Contains(err.Error(), "mount the share") {
		t.Errorf("a swap without the directory: %v", err)
	}
	must(t, os.Mkdir(dir, 0o700)) // fails if the swap has created it
	if _, err := s.Read(t.Context()); !errors.Is(err, ErrMissing) {
		t.Errorf("a read in the mount point: %v", err)
	}
	if err := s.Swap(t.Context(), Record{Serial: 2}); !errors.Is(err, ErrMissing) {
		t.Errorf("a swap in the mount point: %v", err)
	}
	must(t, errors.Join(os.RemoveAll(dir), os.Rename(share, dir)))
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
		must(t, os.WriteFile(filepath.Join(dir, s.name(2)), damage(s.seen), 0o600))
		if r, err := s.Read(t.Context()); !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: %+v, %v", name, r, err)
		}
	}
}

func TestUnconditionalStorageIsRefused(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("ETag", `"1"`)
		if !strings.HasSuffix(r.URL.Path, "/keelson-probe") {
			t.Errorf("%s %s, although the storage replaces objects", r.Method, r.URL.Path)
		}
	}))
	defer server.Close()
	t.Setenv("AWS_ENDPOINT_URL_S3", server.URL)
	t.Setenv("AWS_ACCESS_KEY_ID", "test")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "test")
	s := NewStore(Open("s3://bucket/prefix"), 1, 2)
	_, err := s.Read(t.Context())
	if !errors.Is(err, errUnconditional) || !errors.Is(s.Swap(t.Context(), Record{}), errUnconditional) {
		t.Errorf("got %v", err)
	}
}

// Storage can change after the start. Reads must then fail, because the status relies on them.
func TestStorageThatChanges(t *testing.T) {
	var mode atomic.Value
	var objects sync.Map
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("ETag", `"1"`)
		_, exists := objects.Load(r.URL.Path)
		switch {
		case r.Method == http.MethodGet:
			w.WriteHeader(http.StatusNotFound)
			_, _ = w.Write([]byte("<Error><Code>NoSuchKey</Code></Error>"))
		case mode.Load() == "unconditional":
		case exists && mode.Load() != "read-only":
			w.WriteHeader(http.StatusPreconditionFailed)
		case mode.Load() != "sound":
			w.WriteHeader(http.StatusForbidden)
		default:
			objects.Store(r.URL.Path, true)
		}
	}))
	defer server.Close()
	t.Setenv("AWS_ENDPOINT_URL_S3", server.URL)
	t.Setenv("AWS_ACCESS_KEY_ID", "test")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "test")
	s := Open("s3://bucket/prefix").(*storage)
	for _, change := range []string{"sound", "read-only", "sound", "unconditional", "sound", "full", "sound"} {
		mode.Store(change)
		if change == "full" { // only a new object reveals it
			if s.Create(t.Context(), "record", nil) == nil {
				t.Fatal("the full storage has accepted an object")
			}
		} else {
			s.probed.Store(new(time.Now().Add(-probeLifetime)))
		}
		if _, err := s.Get(t.Context(), "record"); errors.Is(err, fs.ErrNotExist) != (change == "sound") {
			t.Errorf("%s: %v", change, err)
		}
	}
}

// MinIO tests a condition before its free space, so the probe passes when it is full.
func TestCheckFindsUnwritableStorage(t *testing.T) {
	var refusal, newObjects atomic.Int64 // statuses of unconditional and of conditional writes
	var leftOver atomic.Bool             // keelson.try exists
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("ETag", `"1"`)
		switch {
		case strings.HasSuffix(r.URL.Path, "/keelson-probe"):
			w.WriteHeader(http.StatusPreconditionFailed)
		case r.Header.Get("If-None-Match") != "":
			w.WriteHeader(int(newObjects.Load()))
		case r.Method == http.MethodHead && leftOver.Load():
			w.Header().Set("Last-Modified", "Mon, 02 Jan 2006 15:04:05 GMT")
		case r.Method != http.MethodGet:
			w.WriteHeader(int(refusal.Load()))
		case strings.HasSuffix(r.URL.Path, "1"):
			w.Header().Set("Last-Modified", "Mon, 02 Jan 2006 15:04:05 GMT")
			_, _ = w.Write(Record{Cluster: 1, Witness: 2, Serial: 1}.encode())
		default:
			w.WriteHeader(http.StatusNotFound)
			_, _ = w.Write([]byte("<Error><Code>NoSuchKey</Code></Error>"))
		}
	}))
	defer server.Close()
	t.Setenv("AWS_ENDPOINT_URL_S3", server.URL)
	t.Setenv("AWS_ACCESS_KEY_ID", "test")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "test")
	s := NewStore(Open("s3://bucket/prefix"), 1, 2)
	for _, c := range [][2]int64{
		{http.StatusInsufficientStorage, http.StatusInsufficientStorage},
		{http.StatusForbidden, http.StatusOK},                          // a policy requires the condition
		{http.StatusServiceUnavailable, http.StatusServiceUnavailable}, // MinIO without a write quorum
		{http.StatusServiceUnavailable, http.StatusOK},                 // a limit on writes to one key
		{http.StatusForbidden, http.StatusForbidden},
		{http.StatusBadRequest, http.StatusBadRequest},
		{http.StatusOK, http.StatusOK},
	} {
		refusal.Store(c[0])
		newObjects.Store(c[1])
		if r, err := s.Check(t.Context()); r.Serial != 1 || (err == nil) != (c[1] == http.StatusOK) {
			t.Errorf("statuses %d: %+v, %v", c, r, err)
		}
	}
	leftOver.Store(true)
	refusal.Store(http.StatusForbidden)
	newObjects.Store(http.StatusForbidden)
	if _, err := s.Check(t.Context()); err == nil {
		t.Error("a leftover test object hides the refusal")
	}
}

func TestCallThatHangs(t *testing.T) {
	s := Open(t.TempDir()).(*storage)
	hang := make(chan struct{})
	defer close(hang)
	ctx, cancel := context.WithCancel(t.Context())
	if _, err := s.call(ctx, func() ([]byte, error) { cancel(); <-hang; return nil, nil }); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}

func TestParseLocation(t *testing.T) {
	t.Setenv("AWS_ENDPOINT_URL_S3", "http://127.0.0.1:1")
	for text, want := range map[string]string{
		"": "", "none": "none", "/mnt/share/": "/mnt/share", "s3://bucket/prefix/": "s3://bucket/prefix",
		"s3://bucket/a%231%3f%2541%0a": "s3://bucket/a%231%3F%2541%0A", "s3://bucket/a%20ü": "s3://bucket/a ü",
		"share": "error", "~/share": "error", "off": "error", "nfs://host/share": "error", "S3://bucket": "error", "s3://key:secret@bucket": "error",
	} {
		got, err := ParseLocation(text)
		if err != nil && !strings.Contains(err.Error(), "secret") && !strings.HasPrefix(err.Error(), "backup") {
			got = "error"
		}
		if got != want {
			t.Errorf("%q: %q, %v; want %q", text, got, err, want)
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
