package witness

import (
	"context"
	"errors"
	"testing"
)

func TestHungCallsDoNotBlockANewMount(t *testing.T) {
	s, mounts := open(t.TempDir()), ""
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

func TestMountsIn(t *testing.T) {
	const table = "1 0 8:1 / / rw\n2 1 0:2 / /mnt/a\\040b rw\n3 1 0:3 / /mnt/a rw\n4 2 0:4 / /mnt/a\\040b/c/d rw\n"
	for location, want := range map[string]string{"/mnt/a b": "1 8:1,2 0:2", "/mnt/a b/c": "1 8:1,2 0:2", "/srv": "1 8:1", "s3://bucket": ""} {
		if got := mountsIn(table, location); got != want {
			t.Errorf("%s: %q, want %q", location, got, want)
		}
	}
}
