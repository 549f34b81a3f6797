package sqlitefile

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// prefetch asks the kernel to read a part of a file into the page cache, without waiting.
func prefetch(file *os.File, at, size int64) {
	if conn, err := file.SyscallConn(); err == nil { // unlike Fd, it may overlap with Close
		_ = conn.Control(func(fd uintptr) { _ = unix.Fadvise(int(fd), at, size, unix.FADV_WILLNEED) })
	}
}

// readCached is ReadAt, but returns errNotCached instead of waiting for the disk. On file
// systems that cannot tell, it waits.
func readCached(file *os.File, b []byte, at int64) (int, error) {
	n, err := unix.Preadv2(int(file.Fd()), [][]byte{b}, at, unix.RWF_NOWAIT)
	switch {
	case err == nil && n == len(b):
		return n, nil
	case errors.Is(err, unix.EAGAIN):
		prefetch(file, at, int64(len(b)))
		return 0, errNotCached
	}
	return file.ReadAt(b, at)
}
