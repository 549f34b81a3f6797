package durable

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// ErrRoom: a file system has too little room for a write.
var ErrRoom = errors.New("not enough disk space")

// Free returns how many bytes can still be written to the file system of dir,
// or of where it will be made. It is math.MaxInt64 if the file system does not
// say.
func Free(dir string) (int64, error) {
	_, free, err := Space(dir)
	return free, err
}

// Space is Free with the size of the file system before it.
func Space(dir string) (total, free int64, err error) {
	var s unix.Statfs_t
	err = unix.Statfs(dir, &s)
	for errors.Is(err, fs.ErrNotExist) && dir != filepath.Dir(dir) {
		dir = filepath.Dir(dir)
		err = unix.Statfs(dir, &s)
	}
	switch {
	case err != nil:
		return 0, 0, &fs.PathError{Op: "statfs", Path: dir, Err: err}
	case s.Blocks == 0:
		return math.MaxInt64, math.MaxInt64, nil
	}
	bytes := func(blocks int64) int64 {
		if size := blockSize(&s); blocks >= 0 && (size <= 0 || blocks <= math.MaxInt64/size) {
			return blocks * size
		}
		return math.MaxInt64 // storage without an end
	}
	return bytes(int64(s.Blocks)), bytes(int64(s.Bavail)), nil
}

// CheckRoom returns an ErrRoom if the file system of dir would have less than
// reserve bytes left after so many are written.
func CheckRoom(dir string, bytes, reserve int64) error {
	free, err := Free(dir)
	if err != nil {
		return err
	}
	if free-bytes >= reserve {
		return nil
	}
	err = fmt.Errorf("%w: the file system of %[3]s has %[2]d MiB free, and about %[4]d MiB are needed", ErrRoom, free>>20, dir, (bytes-1)>>20+1)
	if reserve > 0 {
		err = fmt.Errorf("%w, and %d MiB more must stay free", err, reserve>>20)
	}
	return err
}
