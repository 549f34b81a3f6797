package space

import (
	"context"
	"syscall"
	"testing"
)

// TestReserveIsTruncated: on a file system whose files can be truncated when it is
// full, and not removed, one part is given up at a time, too.
func TestReserveIsTruncated(t *testing.T) {
	free := int64(30 << 20)
	w := newWatch(t, &free)
	w.maintain(context.Background(), func(context.Context) {})
	for i := range reserveFiles { // what something is mounted on cannot be removed
		path := w.reservePath(i)
		if err := syscall.Mount(path, path, "", syscall.MS_BIND, ""); err != nil {
			t.Skipf("this machine mounts nothing: %v", err)
		}
		t.Cleanup(func() { _ = syscall.Unmount(path, syscall.MNT_DETACH) })
	}
	for left := int64(reserveFiles - 1); left >= 0; left-- {
		if given := w.GiveUp(); !given || w.Reserve() != left*512<<10 {
			t.Fatalf("given up: %t; %d bytes are left, want %d parts", given, w.Reserve(), left)
		}
	}
	if w.GiveUp() {
		t.Error("there is always more of the reserve")
	}
}
