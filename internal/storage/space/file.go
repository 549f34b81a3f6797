package space

import (
	"crypto/rand"
	"errors"
	"os"
	"syscall"

	"go.etcd.io/etcd/client/pkg/v3/fileutil"

	"github.com/keelson-io/keelson/internal/base/paced"
)

// checkAllocated reports whether the file has at least size bytes, and whether they are all
// allocated on disk, with no holes.
func checkAllocated(path string, size int64) (whole, onDisk bool) {
	info, err := os.Stat(path)
	if err != nil || info.Size() < size {
		return false, false
	}
	stat, ok := info.Sys().(*syscall.Stat_t)
	return true, !ok || stat.Blocks*512 >= size
}

// allocate makes a file that takes so many bytes of the disk. Where the file
// system allocates nothing before it is written, as ZFS, it is written: with what
// cannot be compressed.
func allocate(path string, size int64) error {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	err = fileutil.Preallocate(f, size, true)
	if err == nil {
		if _, onDisk := checkAllocated(path, size); !onDisk {
			err = fillRandom(f, size)
		}
	}
	return errors.Join(err, f.Close())
}

func fillRandom(f *os.File, size int64) error {
	buf, w := make([]byte, 1<<20), paced.NewWriter(f)
	for offset := int64(0); offset < size; offset += int64(len(buf)) {
		buf = buf[:min(int64(len(buf)), size-offset)]
		_, _ = rand.Read(buf) // never fails
		if _, err := w.WriteAt(buf, offset); err != nil {
			return err
		}
	}
	return f.Sync()
}
