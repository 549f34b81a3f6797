package backup

import (
	"errors"
	"io"
	"net/http"
	"testing"
)

func TestS3PageIsNoListing(t *testing.T) {
	s := newStorage(t, false)
	place := s.place(t, S3Options{})
	s.setFault(func(w http.ResponseWriter, _ *http.Request) bool {
		_, _ = io.WriteString(w, "<html><body>Back soon</body></html>")
		return true
	})
	if _, err := place.Sizes(t.Context()); !errors.Is(err, errNoListing) {
		t.Errorf("Sizes: %v", err)
	}
	if _, err := place.List(t.Context(), ""); !errors.Is(err, errNoListing) {
		t.Errorf("List: %v", err)
	}
	s.setFault(func(http.ResponseWriter, *http.Request) bool { return false })
	if sizes, err := place.Sizes(t.Context()); err != nil || len(sizes) != 0 {
		t.Errorf("an empty bucket: %v, %v", sizes, err)
	}
}
