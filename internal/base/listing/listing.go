// Package listing finds files by a pattern. Unlike the standard library, it never takes a failed listing for an empty one.
package listing

import (
	"cmp"
	"errors"
	"io/fs"
	"syscall"
)

// Glob is fs.Glob that fails if a directory exists, but cannot be listed. It then also returns the names that it has found.
func Glob(files fs.FS, pattern string) ([]string, error) {
	watched := &watchedFS{FS: files}
	names, err := fs.Glob(watched, pattern)
	return names, cmp.Or(err, watched.failed)
}

// watchedFS remembers the first error that fs.Glob would ignore.
type watchedFS struct {
	fs.FS
	failed error
}

// ReadDir implements fs.ReadDirFS.
func (w *watchedFS) ReadDir(name string) ([]fs.DirEntry, error) {
	entries, err := fs.ReadDir(w.FS, name)
	if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENOTDIR) {
		w.failed = cmp.Or(w.failed, err)
	}
	return entries, err
}
