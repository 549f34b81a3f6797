package witnessbucket

import (
	"context"
	"errors"
	"testing"

	"github.com/keelson-io/keelson/internal/storage/s3config"
)

func TestHungCallsDoNotBlockANewMount(t *testing.T) {
	s, mounts := Open(t.TempDir(), s3config.Options{}), ""
	s.slots.mounts = func() string { return mounts }
	hang := make(chan struct{})
	defer close(hang)
	for range maxCalls {
		ctx, cancel := context.WithCancel(t.Context())
		_, _ = s.run(ctx, func() ([]byte, error) { cancel(); <-hang; return nil, nil })
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := s.Get(ended, "record"); !errors.Is(err, errCallsHang) || !errors.Is(err, context.Canceled) {
		t.Errorf("on the same mount: %v", err)
	}
	if mounts = "new"; len(s.slots.current()) > 0 {
		t.Fatal("the calls on the old mount still count")
	}
	if err := s.Create(t.Context(), "record", nil); err != nil {
		t.Error(err)
	}
}
