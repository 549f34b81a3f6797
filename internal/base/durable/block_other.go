//go:build !linux

package durable

import "golang.org/x/sys/unix"

// blockSize is what the blocks of s are counted in.
func blockSize(s *unix.Statfs_t) int64 { return int64(s.Bsize) }
