//go:build !linux

package sqlitefile

import "os"

func prefetch(*os.File, int64, int64) {}

func readCached(file *os.File, b []byte, at int64) (int, error) { return file.ReadAt(b, at) }
