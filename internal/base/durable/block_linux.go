package durable

import "golang.org/x/sys/unix"

// blockSize is what the blocks of s are counted in. Bsize is another size, that
// of a good read, on some file systems (FUSE).
func blockSize(s *unix.Statfs_t) int64 {
	if s.Frsize > 0 {
		return int64(s.Frsize) //nolint:unconvert // its type is not the same everywhere
	}
	return int64(s.Bsize) //nolint:unconvert // the same
}
