package objstore

import (
	"context"
	"io"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/keelson-io/keelson/internal/storage/s3config"
	"github.com/keelson-io/keelson/internal/testaid"
)

func TestThrottle(t *testing.T) {
	s := newStorage(t, false)
	place := s.place(t, s3config.Options{})
	testaid.Must(t, place.Create(t.Context(), "a", []byte("data")))
	var throttled atomic.Bool
	s.SetFault(func(w http.ResponseWriter, _ *http.Request) bool {
		if throttled.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		return throttled.Load()
	})
	throttled.Store(true)
	if _, err := place.Get(t.Context(), "a"); !IsThrottled(err) {
		t.Fatalf("without patience: %v", err)
	}
	for name, read := range map[string]func(context.Context) error{
		"Get":  func(ctx context.Context) error { _, err := place.Get(ctx, "a"); return err },
		"List": func(ctx context.Context) error { _, err := place.List(ctx, ""); return err },
		"Fetch": func(ctx context.Context) error {
			return Fetch(ctx, place.String()+"/a", s3config.Options{Endpoint: "http://" + place.host}, func(int64) (io.Writer, error) { return io.Discard, nil }, nil)
		},
	} {
		throttled.Store(true)
		if err := read(Patient(t.Context(), func(string) { throttled.Store(false) })); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
