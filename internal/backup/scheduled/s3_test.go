package scheduled

import (
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/internal/storage/s3config"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/s3test"
)

const (
	accessKey = s3test.AccessKey
	secretKey = s3test.SecretKey
	bucket    = s3test.Bucket
)

type storage struct{ *s3test.Storage }

func newStorage(t *testing.T) *storage {
	t.Helper()
	t.Setenv("AWS_ACCESS_KEY_ID", accessKey)
	t.Setenv("AWS_SECRET_ACCESS_KEY", secretKey)
	return &storage{s3test.Start(t, false)}
}

func (s *storage) place(t *testing.T) *objstore.S3 {
	t.Helper()
	place, err := objstore.NewS3(s3config.Options{URL: objstore.S3Scheme + bucket + "/some/prefix", Endpoint: s.URL, PathStyle: true})
	testaid.Must(t, err)
	return place
}

// TestS3 keeps two backups, and does not touch other objects.
func TestS3(t *testing.T) {
	s := newStorage(t)
	f := newFixture(t, "@every 1h", "2")
	place := s.place(t)
	f.opt.Place = place
	others := []string{name(otherID, 1, time.Unix(0, 0)), "x/" + name(ourID, 1, time.Unix(0, 0)), "keelson-" + ourID + "-"}
	for _, other := range others {
		if err := place.Keep(t.Context(), testaid.FileOfSize(t, 8), other); err != nil {
			t.Fatal(err)
		}
	}
	b := New(f.opt)
	for range 3 {
		b.due(t.Context(), time.Now(), time.Now().Add(time.Hour))
	}
	objects := slices.DeleteFunc(s.Objects(t), func(key string) bool {
		return slices.Contains(others, strings.TrimPrefix(key, "some/prefix/"))
	})
	if len(objects) != 2 || !strings.Contains(objects[0], "-11-") || !strings.Contains(objects[1], "-12-") || len(s.Objects(t)) != 5 {
		t.Errorf("%q of %q", objects, s.Objects(t))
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
	s.SetFault(func(w http.ResponseWriter, r *http.Request) bool {
		if r.Method == http.MethodDelete {
			s3test.Refuse(w, "AccessDenied")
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
	if len(s.Objects(t)) != 3 || f.metric(t, "successes_total") != 2 || f.metric(t, "removal_failures_total") != 1 || f.logged("their permissions") != 2 {
		t.Errorf("%q", s.Objects(t))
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
	if err := place.Keep(t.Context(), testaid.FileOfSize(t, 8), good); err != nil {
		t.Fatal(err)
	}
	var puts atomic.Int64
	s.SetFault(func(w http.ResponseWriter, r *http.Request) bool {
		if r.Method == http.MethodPut {
			puts.Add(1)
			return false
		}
		bad := puts.Load() <= 2 && strings.Contains(r.URL.Path, inventory.Prefix) // other objects are not affected
		if bad {
			s3test.Refuse(w, "AccessDenied")
		}
		return bad
	})
	b := New(f.opt)
	b.due(t.Context(), time.Now(), time.Now().Add(time.Hour))
	if f.metric(t, "failures_total") != 2 || f.metric(t, "successes_total") != 1 || f.metric(t, "removal_failures_total") != 2 {
		t.Errorf("%v failures, %v backups", f.metric(t, "failures_total"), f.metric(t, "successes_total"))
	}
	if objects := s.Objects(t); len(objects) != 4 || !slices.Contains(objects, "some/prefix/"+good) {
		t.Errorf("%q", objects)
	}
	b.due(t.Context(), time.Now(), time.Now().Add(time.Hour))
	if objects := s.Objects(t); len(objects) != 2 || !strings.Contains(objects[0], "-12-") || !strings.Contains(objects[1], "-13-") {
		t.Errorf("then %q", objects)
	}
}
