package witnessbucket

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/internal/storage/s3config"
)

func TestStorageThatIsNotAtomic(t *testing.T) {
	var losers atomic.Int64 // the status for all but the first writer of an object
	var full atomic.Bool
	var objects sync.Map
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("ETag", `"1"`)
		switch _, taken := objects.LoadOrStore(r.URL.Path, true); {
		case strings.HasSuffix(r.URL.Path, "/keelson-probe"):
			w.WriteHeader(http.StatusPreconditionFailed)
		case r.Method == http.MethodDelete:
			w.WriteHeader(http.StatusForbidden)
		case full.Load():
			w.WriteHeader(http.StatusInsufficientStorage)
		case taken:
			w.WriteHeader(int(losers.Load()))
		}
	}))
	defer server.Close()
	t.Setenv("AWS_ENDPOINT_URL_S3", server.URL)
	t.Setenv("AWS_ACCESS_KEY_ID", "test")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "test")
	for status, want := range map[int64]error{http.StatusOK: objstore.ErrNotAtomic, http.StatusPreconditionFailed: nil, http.StatusConflict: nil} {
		b := Open("s3://bucket/prefix", s3config.Options{})
		full.Store(true)
		if err := b.CheckAtomic(t.Context()); err == nil || errors.Is(err, objstore.ErrNotAtomic) {
			t.Errorf("while the storage is full: %v", err)
		}
		full.Store(false)
		for _, now := range []int64{status, http.StatusPreconditionFailed} { // luck does not change the verdict
			losers.Store(now)
			if err := b.CheckAtomic(t.Context()); !errors.Is(err, want) {
				t.Errorf("losers get %d, now %d: %v, want %v", status, now, err, want)
			}
		}
	}
}
