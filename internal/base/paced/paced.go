// Package paced writes large files without stalling the commits on the same disk.
//
// Left alone, the kernel collects a file in memory and hands it to the disk at once, at the final fsync or about 30 s
// later. Every commit then queues behind all of it. Temporary files are no exception, so they are paced too.
//
// Removing a file needs no pacing, since it writes only a few blocks of metadata.
package paced

import (
	"errors"
	"os"
	"syscall"
)

const (
	// stepBytes go to the disk at once: 50 ms at 10 MB/s. A commit makes several requests, and each may wait for a step.
	stepBytes = 512 << 10

	// syncBytes bounds the data in a device's cache, and on systems that cannot write back a step. A sync after
	// each step would take far too long on a disk where every sync is slow.
	syncBytes = 8 << 20
)

// Writer writes to a file no faster than its disk accepts the data. It has no buffer and needs no Close.
// The file's owner still has to sync it at the end. A Writer is for one goroutine.
type Writer struct {
	file  *os.File
	flush func(file *os.File, sync bool) error

	dirty    int   // bytes since the last step
	unsynced int   // bytes since the last sync
	failed   error // the kernel reports a failed writeback only once
}

// NewWriter returns a Writer for file, which stays the caller's.
func NewWriter(file *os.File) *Writer { return &Writer{file: file, flush: flush} }

// Write implements io.Writer.
func (w *Writer) Write(data []byte) (int, error) {
	return w.inSteps(data, func(part []byte, _ int) (int, error) { return w.file.Write(part) })
}

// WriteAt implements io.WriterAt, but calls must not overlap.
func (w *Writer) WriteAt(data []byte, offset int64) (int, error) {
	return w.inSteps(data, func(part []byte, done int) (int, error) { return w.file.WriteAt(part, offset+int64(done)) })
}

func (w *Writer) inSteps(data []byte, write func(part []byte, done int) (int, error)) (done int, _ error) {
	for done < len(data) && w.failed == nil {
		n, err := write(data[done:min(len(data), done+stepBytes-w.dirty)], done)
		done += n
		if err == nil {
			err = w.Wrote(n)
		}
		if err != nil {
			return done, err
		}
	}
	return done, w.failed
}

// Wrote accounts for n bytes that reached the file in another way, such as through SQLite.
func (w *Writer) Wrote(n int) error {
	w.dirty += n
	w.unsynced += n
	if w.dirty < stepBytes || w.failed != nil {
		return w.failed
	}
	sync := w.unsynced >= syncBytes
	w.dirty = 0
	if sync {
		w.unsynced = 0
	}
	if err := w.flush(w.file, sync); !unsupported(err) {
		w.failed = err
	}
	return w.failed
}

// flush waits for the previous step and starts the next, or syncs the file.
func flush(file *os.File, sync bool) error {
	if sync {
		return file.Sync()
	}
	return writeBack(file)
}

// unsupported reports whether err only says that the file system or a sandbox lacks the call.
func unsupported(err error) bool {
	return errors.Is(err, errors.ErrUnsupported) || errors.Is(err, syscall.EINVAL) || errors.Is(err, syscall.ESPIPE) ||
		errors.Is(err, syscall.EPERM) || errors.Is(err, syscall.ENOTTY) || errors.Is(err, syscall.EACCES)
}
