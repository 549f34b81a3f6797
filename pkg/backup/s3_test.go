package backup

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/testaid"
)

const (
	accessKey = "AKIAEXAMPLE"
	secretKey = "correct-horse-battery-staple"
	bucket    = "backups"
)

// storage is an S3 server that can fail.
type storage struct {
	*httptest.Server
	backend *s3mem.Backend
	// fault, if set, handles requests before the server. It returns true if it has
	// answered.
	fault atomic.Pointer[func(http.ResponseWriter, *http.Request) bool]
}

func newStorage(t *testing.T) *storage {
	t.Helper()
	t.Setenv("AWS_ACCESS_KEY_ID", accessKey)
	t.Setenv("AWS_SECRET_ACCESS_KEY", secretKey)
	s := &storage{backend: s3mem.New()}
	if err := s.backend.CreateBucket(bucket); err != nil {
		t.Fatal(err)
	}
	inner := gofakes3.New(s.backend, gofakes3.WithLogger(gofakes3.DiscardLog())).Server()
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if fault := s.fault.Load(); fault == nil || !(*fault)(w, r) {
			inner.ServeHTTP(w, r)
		}
	})
	s.Server = httptest.NewServer(handler)
	t.Cleanup(func() {
		s.CloseClientConnections()
		s.Close()
	})
	return s
}

func refuse(w http.ResponseWriter, code string) {
	w.Header().Set("Content-Type", "application/xml")
	w.WriteHeader(http.StatusForbidden)
	_, _ = io.WriteString(w, "<Error><Code>"+code+"</Code><Message>no</Message></Error>")
}

func (s *storage) setFault(fault func(http.ResponseWriter, *http.Request) bool) {
	s.fault.Store(&fault)
}

func (s *storage) place(t *testing.T) *S3 {
	t.Helper()
	place, err := NewS3(S3Options{URL: S3Scheme + bucket + "/some/prefix", Endpoint: s.URL, PathStyle: true})
	testaid.Must(t, err)
	return place
}

func (s *storage) objects(t *testing.T) []string {
	t.Helper()
	list, err := s.backend.ListBucket(bucket, nil, gofakes3.ListBucketPage{})
	if err != nil {
		t.Fatal(err)
	}
	var keys []string
	for _, c := range list.Contents {
		keys = append(keys, c.Key)
	}
	return keys
}

func file(t *testing.T, size int) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "f")
	if err := os.WriteFile(path, bytes.Repeat([]byte("keelson\n"), size/8), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// TestS3 keeps two backups, and does not touch other objects.
func TestS3(t *testing.T) {
	s := newStorage(t)
	f := newFixture(t, "@every 1h", "2")
	place := s.place(t)
	f.opt.Place = place
	others := []string{name(otherID, 1, time.Unix(0, 0)), "x/" + name(ourID, 1, time.Unix(0, 0)), "keelson-" + ourID + "-"}
	for _, other := range others {
		if err := place.Keep(t.Context(), file(t, 8), other); err != nil {
			t.Fatal(err)
		}
	}
	b := New(f.opt)
	for range 3 {
		b.due(t.Context(), time.Now(), time.Now().Add(time.Hour))
	}
	objects := slices.DeleteFunc(s.objects(t), func(key string) bool {
		return slices.Contains(others, strings.TrimPrefix(key, "some/prefix/"))
	})
	if len(objects) != 2 || !strings.Contains(objects[0], "-11-") || !strings.Contains(objects[1], "-12-") || len(s.objects(t)) != 5 {
		t.Errorf("%q of %q", objects, s.objects(t))
	}
	if len(f.files(t)) != 0 {
		t.Errorf("left: %q", f.files(t))
	}
	for _, e := range f.hook.AllEntries() {
		if line, _ := e.String(); strings.Contains(line, secretKey) || strings.Contains(line, accessKey) {
			t.Errorf("the log shows the credentials: %s", line)
		}
	}
	// After a restart it knows the newest backup.
	b = New(f.opt)
	if b.recall(t.Context()); b.last.IsZero() || !strings.HasSuffix(objects[1], b.last.Format("20060102T150405Z")+".db") {
		t.Errorf("the newest is of %v", b.last)
	}
}

// TestS3DeletesRefused: without the right to delete, new backups are made, and old ones
// stay.
func TestS3DeletesRefused(t *testing.T) {
	s := newStorage(t)
	s.setFault(func(w http.ResponseWriter, r *http.Request) bool {
		if r.Method == http.MethodDelete {
			refuse(w, "AccessDenied")
		}
		return r.Method == http.MethodDelete
	})
	f := newFixture(t, "@every 1h", "1")
	f.opt.Place = s.place(t)
	b := New(f.opt)
	b.try(t.Context())
	if f.metric(t, "failures_total") != 0 || f.logged("old backups cannot be removed from --snapshot-dir") != 1 {
		t.Error("it is taken for more at the start")
	}
	b.due(t.Context(), time.Now(), time.Now().Add(time.Hour))
	b.due(t.Context(), time.Now(), time.Now().Add(time.Hour))
	if len(s.objects(t)) != 3 || f.metric(t, "successes_total") != 2 || f.metric(t, "removal_failures_total") != 1 || f.logged("their permissions") != 2 {
		t.Errorf("%q", s.objects(t))
	}
}

// TestS3Unverified: an object that can be neither read back nor removed is not a backup.
// Another one is made, no backup is removed for it, and the object is removed later.
func TestS3Unverified(t *testing.T) {
	s := newStorage(t)
	f := newFixture(t, "@every 1h", "2")
	f.opt.FirstPause = time.Millisecond
	place := s.place(t)
	f.opt.Place = place
	good := name(ourID, 1, time.Now().Add(-time.Hour))
	if err := place.Keep(t.Context(), file(t, 8), good); err != nil {
		t.Fatal(err)
	}
	var puts atomic.Int64
	s.setFault(func(w http.ResponseWriter, r *http.Request) bool {
		if r.Method == http.MethodPut {
			puts.Add(1)
			return false
		}
		bad := puts.Load() <= 2 && strings.Contains(r.URL.Path, inventory.Prefix) // other objects are not affected
		if bad {
			refuse(w, "AccessDenied")
		}
		return bad
	})
	b := New(f.opt)
	b.due(t.Context(), time.Now(), time.Now().Add(time.Hour))
	if f.metric(t, "failures_total") != 2 || f.metric(t, "successes_total") != 1 || f.metric(t, "removal_failures_total") != 2 {
		t.Errorf("%v failures, %v backups", f.metric(t, "failures_total"), f.metric(t, "successes_total"))
	}
	if objects := s.objects(t); len(objects) != 4 || !slices.Contains(objects, "some/prefix/"+good) {
		t.Errorf("%q", objects)
	}
	b.due(t.Context(), time.Now(), time.Now().Add(time.Hour))
	if objects := s.objects(t); len(objects) != 2 || !strings.Contains(objects[0], "-12-") || !strings.Contains(objects[1], "-13-") {
		t.Errorf("then %q", objects)
	}
}
