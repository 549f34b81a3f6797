package sqlite

import (
	"errors"
	"os"
)

// syncingFile syncs a large file in the background while it is written, since one big fsync
// at the end would stall other writers on the disk. It is used by one goroutine, and still
// needs a final Sync.
type syncingFile struct {
	*os.File
	every    int // the most bytes that may wait for a sync
	unsynced int
	syncing  chan error // result of the running sync; nil if there is none
}

// WriteAt implements io.WriterAt.
func (f *syncingFile) WriteAt(b []byte, at int64) (int, error) {
	n, err := f.File.WriteAt(b, at)
	return n, errors.Join(err, f.wrote(n))
}

// wrote notes that n bytes were written.
func (f *syncingFile) wrote(n int) error {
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
func (f *syncingFile) sync() {
	f.unsynced = 0
	f.syncing = make(chan error, 1)
	go func() { f.syncing <- f.Sync() }()
}

// synced waits for the running sync, if there is one.
func (f *syncingFile) synced() error {
	if f.syncing == nil {
		return nil
	}
	err := <-f.syncing
	f.syncing = nil
	return err
}

// Close implements io.Closer.
func (f *syncingFile) Close() error { return errors.Join(f.synced(), f.File.Close()) }
