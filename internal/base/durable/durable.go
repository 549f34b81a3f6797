// Package durable has what it takes to make files survive a power cut, and to
// know beforehand whether there is room for them.
package durable

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/keelson-io/keelson/internal/base/listing"
	"github.com/keelson-io/keelson/internal/base/paced"
)

// Sync makes a file, or a directory's entries, durable. Some file systems (FUSE,
// NFS, CIFS) cannot sync directories: there is nothing to do there, and it is no
// error.
func Sync(path string) error {
	err := SyncStrictly(path)
	if CannotSync(err) {
		if info, statErr := os.Stat(path); statErr == nil && info.IsDir() {
			return nil
		}
	}
	return err
}

// SyncStrictly is Sync, but fails if the file system cannot sync path.
func SyncStrictly(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// CannotSync reports whether err, of an fsync, says that the file system cannot sync
// this kind of file. Any other error is a failed write.
func CannotSync(err error) bool {
	for _, unsupported := range []error{syscall.EINVAL, syscall.ENOTSUP, syscall.ENOSYS, syscall.EBADF} {
		if errors.Is(err, unsupported) {
			return true
		}
	}
	return false
}

// Write writes data to a file that only its owner can read. After a crash the file is
// complete, or as it was before. When the error is nil, the file is durable.
func Write(path string, data []byte) error { return WriteFrom(path, bytes.NewReader(data)) }

// WriteFrom is Write for data that need not fit in memory.
func WriteFrom(path string, data io.Reader) error {
	temporary := path + ".tmp"
	f, err := os.OpenFile(temporary, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(paced.NewWriter(f), data)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := os.Rename(temporary, path); err != nil {
		return err
	}
	return Sync(filepath.Dir(path))
}

// Rewrite reads a file, writes the same content to it again, and syncs it. After a
// failed fsync the kernel may show content that is not on the disk, and would never
// write it, since it takes it for written. It is no error if there is no such file.
func Rewrite(path string) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	buf, w := make([]byte, 1<<20), paced.NewWriter(f)
	for offset := int64(0); err == nil; {
		var n int
		n, err = f.ReadAt(buf, offset)
		if _, writeErr := w.WriteAt(buf[:n], offset); writeErr != nil {
			err = writeErr
		}
		offset += int64(n)
	}
	if errors.Is(err, io.EOF) {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// Match returns the paths of the files in dir whose names match pattern. Unlike
// filepath.Glob it takes the name of dir as it is, and fails if dir exists but cannot be listed.
func Match(dir, pattern string) ([]string, error) {
	if dir == "" {
		return nil, nil
	}
	paths, err := listing.Glob(os.DirFS(dir), pattern)
	for i, name := range paths {
		paths[i] = filepath.Join(dir, name)
	}
	if err != nil {
		return paths, fmt.Errorf("%s: %w", dir, err)
	}
	return paths, nil
}
