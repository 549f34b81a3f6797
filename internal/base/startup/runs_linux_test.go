package startup

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
)

func TestCrashLoopOnBadDisk(t *testing.T) {
	for name, flags := range map[string]uintptr{"full": 0, "read-only": syscall.MS_RDONLY} {
		disk := t.TempDir()
		if err := syscall.Mount("tmpfs", disk, "tmpfs", flags, "size=4k"); errors.Is(err, syscall.EPERM) {
			t.Skip("the right to mount a small file system (CAP_SYS_ADMIN) is missing")
		} else if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = syscall.Unmount(disk, syscall.MNT_DETACH) })
		if os.WriteFile(filepath.Join(disk, "filler"), make([]byte, 1<<20), 0o600) == nil {
			t.Fatalf("the %s disk takes writes", name)
		}
		synctest.Test(t, func(t *testing.T) {
			path := filepath.Join(disk, "crashes")
			live(t, path, "fail 15s, kill 15s, fail 15s")
			if alarm(t, path) == 0 {
				t.Errorf("a %s disk hides the loop", name)
			}
			if alarm(t, path) != 0 {
				t.Errorf("a %s disk keeps the alarm after a clean stop", name)
			}
		})
	}
}
