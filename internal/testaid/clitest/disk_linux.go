package clitest

import (
	"errors"
	"syscall"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
)

// SmallDisk mounts a file system of a size such as 32m.
func SmallDisk(t *testing.T, size string) string {
	t.Helper()
	disk := testaid.ShortDir(t)
	if err := syscall.Mount("tmpfs", disk, "tmpfs", 0, "size="+size); errors.Is(err, syscall.EPERM) {
		t.Skip("the right to mount a small file system (CAP_SYS_ADMIN) is missing")
	} else {
		testaid.Must(t, err)
	}
	t.Cleanup(func() { _ = syscall.Unmount(disk, syscall.MNT_DETACH) })
	return disk
}
