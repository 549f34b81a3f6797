package objstore

import (
	"errors"
	"io"
	"io/fs"
	"net/http"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/storage/s3config"
)

func TestS3PageIsNoListing(t *testing.T) {
	s := newStorage(t, false)
	place := s.place(t, s3config.Options{})
	s.SetFault(func(w http.ResponseWriter, _ *http.Request) bool {
		_, _ = io.WriteString(w, "<html><body>Back soon</body></html>")
		return true
	})
	if _, err := place.Sizes(t.Context()); !errors.Is(err, errNoListing) {
		t.Errorf("Sizes: %v", err)
	}
	if _, err := place.List(t.Context(), ""); !errors.Is(err, errNoListing) {
		t.Errorf("List: %v", err)
	}
	s.SetFault(func(http.ResponseWriter, *http.Request) bool { return false })
	if sizes, err := place.Sizes(t.Context()); err != nil || len(sizes) != 0 {
		t.Errorf("an empty bucket: %v, %v", sizes, err)
	}
}

// Such an endpoint takes the whole path for a key, so a listing asks for a missing object.
func TestS3EndpointWithBucket(t *testing.T) {
	s := newStorage(t, false)
	place := s.place(t, s3config.Options{})
	s.SetFault(func(_ http.ResponseWriter, r *http.Request) bool {
		r.URL.Path = "/" + bucket + r.URL.Path
		return false
	})
	_, sizesErr := place.Sizes(t.Context())
	_, listErr := place.List(t.Context(), "")
	for _, err := range []error{sizesErr, listErr, place.CheckPrefix(t.Context())} {
		if err == nil || errors.Is(err, fs.ErrNotExist) || !strings.Contains(err.Error(), "remove the bucket's name from the endpoint") {
			t.Errorf("got %v", err)
		}
	}
	s.SetFault(func(http.ResponseWriter, *http.Request) bool { return false })
	if _, err := place.Sizes(t.Context()); err != nil {
		t.Error(err)
	}
}
