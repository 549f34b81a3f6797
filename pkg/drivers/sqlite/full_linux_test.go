package sqlite

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	codes "modernc.org/sqlite/lib"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// failedSync is SQLite's error for a failed fsync.
type failedSync struct{}

func (failedSync) Error() string { return "disk I/O error" }
func (failedSync) Code() int     { return codes.SQLITE_IOERR_FSYNC }

// TestFullAtSync: a caller that learns that the log has failed also learns that the disk
// is full. Only then the data is opened again in place.
func TestFullAtSync(t *testing.T) {
	l := mustOpen(t, t.TempDir())
	defer l.Close()
	probe := filepath.Join(filepath.Dir(l.path), "keelson.try")
	if err := unix.Mkfifo(probe, 0o600); err != nil { // blocks the check of the disk until the pipe is read
		t.Fatal(err)
	}
	failed, answered := make(chan error, 1), make(chan error, 1)
	go func() { failed <- l.fail(failedSync{}) }()
	for l.failed.Load() == nil {
		time.Sleep(time.Millisecond)
	}
	go func() { answered <- l.Err() }()
	select {
	case err := <-answered:
		t.Errorf("before it is known whether the disk is full: %v", err)
	case <-time.After(50 * time.Millisecond):
	}
	reader, err := os.Open(probe)
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()
	if err := <-failed; !errors.Is(err, eventlog.ErrFailed) || errors.Is(err, eventlog.ErrFull) {
		t.Errorf("with a disk that has room: %v", err)
	}
}

// TestFullDisk: a failed fsync on a full disk is also an ErrFull. Removed files on a full
// disk are not, since the data would be opened again without them.
func TestFullDisk(t *testing.T) {
	for _, gone := range []bool{false, true} {
		l := mustOpen(t, t.TempDir())
		if err := os.Symlink("/dev/full", filepath.Join(filepath.Dir(l.path), "keelson.try")); err != nil {
			t.Fatal(err)
		}
		var err error = failedSync{}
		if gone {
			if err := os.Remove(l.path); err != nil {
				t.Fatal(err)
			}
			err = l.checkFiles()
		}
		if err = l.fail(err); !errors.Is(err, eventlog.ErrFailed) || errors.Is(err, eventlog.ErrFull) == gone || errors.Is(l.Err(), eventlog.ErrFull) == gone {
			t.Errorf("files are gone: %t; got %v, and then %v", gone, err, l.Err())
		}
		_ = l.Close() // returns the same error
	}
}
