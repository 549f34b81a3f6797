package sqlite

import (
	"errors"
	"os"
)

// pacedFile is a large file that is written in one go. It is synced in the background
// meanwhile. A single sync at the end would take additional time, and would hold up the
// fsyncs of others. It is used by one goroutine. It is durable only after a Sync that
// follows the last Write.
type pacedFile struct {
	*os.File
	every    int // the most bytes that may wait for a sync
	unsynced int
	syncing  chan error // result of the running sync; nil if there is none
}

// WriteAt implements io.WriterAt.
func (f *pacedFile) WriteAt(b []byte, at int64) (int, error) {
	n, err := f.File.WriteAt(b, at)
	return n, errors.Join(err, f.wrote(n))
}

// wrote notes that n bytes were written.
func (f *pacedFile) wrote(n int) error {
	if f.unsynced += n; f.unsynced < f.every {
		return nil
	}
	if err := f.synced(); err != nil {
		return err
	}
	f.sync()
	return nil
}

// sync starts a sync of everything that was written.
func (f *pacedFile) sync() {
	f.unsynced = 0
	f.syncing = make(chan error, 1)
	go func() { f.syncing <- f.Sync() }()
}

// synced waits for the running sync, if there is one.
func (f *pacedFile) synced() error {
	if f.syncing == nil {
		return nil
	}
	err := <-f.syncing
	f.syncing = nil
	return err
}

// Close implements io.Closer.
func (f *pacedFile) Close() error { return errors.Join(f.synced(), f.File.Close()) }
