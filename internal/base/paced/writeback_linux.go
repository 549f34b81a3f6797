package paced

import (
	"errors"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// writeBack waits for the file's pages that are being written, and starts writing the dirty ones. Unlike a sync,
// it commits no journal and flushes no cache, and the caller can prepare the next step meanwhile.
func writeBack(file *os.File) error {
	err := unix.SyncFileRange(int(file.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WAIT_BEFORE|unix.SYNC_FILE_RANGE_WRITE)
	if err == nil || errors.Is(err, unix.EINTR) { // the next step catches up
		return nil
	}
	return &fs.PathError{Op: "write", Path: file.Name(), Err: err}
}
