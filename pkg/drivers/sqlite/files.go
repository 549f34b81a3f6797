package sqlite

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/space"
)

// fileCheckInterval is how often the files are checked for removal or replacement. Until
// that is detected, writes go to an unlinked file and are lost.
const fileCheckInterval = 2 * time.Second

// fileSet holds the log's paths and open files. Only the fields files and header change after Open.
type fileSet struct {
	path  string
	lock  *fileLock
	space *space.Watch

	mu    sync.Mutex
	files map[string]fs.FileInfo // mu; by path

	// probe is the database file, for probeDisk. It stays open: closing any descriptor of
	// this file would release all of SQLite's locks on it (POSIX).
	probe *os.File

	// header is the same file, for writeMark, and stays open for the same reason. It belongs to the holder of writer's token.
	header *os.File
}

// checkWritable returns the file system's error for a file that cannot be written. SQLite
// would only say that it cannot open the database, or that it is read-only.
func checkWritable(path string) error {
	for _, suffix := range []string{"", "-wal", "-shm", journalSuffix} {
		if err := unix.Access(path+suffix, unix.R_OK|unix.W_OK); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return &fs.PathError{Op: "write", Path: path + suffix, Err: err}
		}
	}
	return nil
}

// trackFiles records the identity of the files with these suffixes.
func (p *fileSet) trackFiles(suffixes ...string) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, suffix := range suffixes {
		info, err := os.Stat(p.path + suffix)
		if err != nil {
			return err
		}
		p.files[p.path+suffix] = info
	}
	return nil
}

// removedError is the path of an open file that has been removed.
type removedError string

func (e removedError) Error() string {
	return string(e) + " has been removed; later writes may be lost"
}

// checkFiles returns an ErrFailed if a file at its path is not the one that this Log
// uses.
func (p *fileSet) checkFiles() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	for path, opened := range p.files {
		info, err := os.Stat(path)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return fmt.Errorf("%w: %w", eventlog.ErrFailed, removedError(path))
		case err != nil:
			return fmt.Errorf("%w: %w", eventlog.ErrFailed, err)
		case !os.SameFile(info, opened):
			return fmt.Errorf("%w: %s has been replaced by another file; later writes may be lost", eventlog.ErrFailed, path)
		}
	}
	return nil
}

// diagnose classifies err, and also checks the disk: SQLite reports a page that cannot be
// read as a malformed one.
func (p *fileSet) diagnose(err error) error {
	if isWriteError(err) && !errors.Is(err, eventlog.ErrFailed) && !isFull(err) && space.Exhausted(filepath.Dir(p.path)) {
		return full(err) // a quota, for which SQLite has no error code
	}
	if err = classify(err); !errors.Is(err, eventlog.ErrCorrupt) || errors.Is(err, eventlog.ErrFailed) {
		return err
	}
	if diskErr := probeDisk(p.probe); diskErr != nil {
		return fmt.Errorf("%w: the disk does not answer: %w (after %s)", eventlog.ErrFailed, diskErr, err.Error()) // not ErrCorrupt
	}
	return err
}

// probeDisk reads and syncs a file, and returns the errors.
func probeDisk(f *os.File) error {
	_, readErr := f.ReadAt(make([]byte, pageSize), 0)
	if errors.Is(readErr, io.EOF) {
		readErr = nil
	}
	return errors.Join(readErr, f.Sync())
}
