package paced

import (
	"errors"
	"io/fs"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// writeBack waits for the file's pages that are being written, and starts writing the dirty ones. Unlike a sync,
// it commits no journal and flushes no cache, and the caller can prepare the next step meanwhile.
func writeBack(file *os.File) error {
	fd := int(file.Fd())
	var system unix.Statfs_t
	var err error
	if unix.Fstatfs(fd, &system) == nil && system.Type == unix.OVERLAYFS_SUPER_MAGIC {
		err = writeBackUpperLayer(fd)
	} else {
		err = unix.SyncFileRange(fd, 0, 0, unix.SYNC_FILE_RANGE_WAIT_BEFORE|unix.SYNC_FILE_RANGE_WRITE)
	}
	if err == nil || errors.Is(err, unix.EINTR) { // the next step catches up
		return nil
	}
	return &fs.PathError{Op: "write", Path: file.Name(), Err: err}
}

// These are from linux/fiemap.h and linux/fs.h.
const (
	fiemapRequest  = 0xC020660B
	fiemapFlagSync = 1
)

type fiemap struct {
	start, length                 uint64
	flags, mapped, count, padding uint32
}

// writeBackUpperLayer writes the dirty pages of a file on overlayfs, and waits for them. They belong to the file in the upper
// layer, which sync_file_range does not reach. A request for the file's extents does, and can ask for a writeback first.
func writeBackUpperLayer(fd int) error {
	request := fiemap{length: 1, flags: fiemapFlagSync}
	_, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), fiemapRequest, uintptr(unsafe.Pointer(&request)))
	if errno != 0 {
		return errno
	}
	return nil
}
