package durable

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// NFS and FUSE rename a file that is removed while it is open, and its directory then stays.
func TestWorkRemovesNoOpenFile(t *testing.T) {
	for _, killed := range []bool{false, true} {
		dir := t.TempDir()
		w, err := NewWork(dir)
		if err != nil {
			t.Fatal(err)
		}
		remove := w.Remove
		if killed {
			_ = w.lock.Close()
			remove = func() error { return ClearWork(dir) }
		}
		events, err := unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = unix.Close(events) })
		_, err = unix.InotifyAddWatch(events, w.Dir, unix.IN_CLOSE_WRITE|unix.IN_DELETE)
		if err := errors.Join(err, remove()); err != nil {
			t.Fatal(err)
		}
		first := make([]byte, 1024)
		if _, err := unix.Read(events, first); err != nil || binary.NativeEndian.Uint32(first[4:]) != unix.IN_CLOSE_WRITE {
			t.Errorf("killed: %t: the lock was not closed before its removal: %v", killed, err)
		}
	}
}

func TestClearWorkOnPublicShare(t *testing.T) {
	dir := t.TempDir()
	w, err := NewWork(dir)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(w.lock.Close(), os.Chmod(dir, 0o777|fs.ModeSticky), ClearWork(dir)); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(w.Dir); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the files of a killed process stay: %v", err)
	}
}

func TestAbandonedWithoutLocks(t *testing.T) {
	if abandoned(unix.ENOLCK, time.Hour) || !abandoned(unix.ENOLCK, 25*time.Hour) || abandoned(unix.EWOULDBLOCK, 25*time.Hour) {
		t.Error("the age must count if, and only if, there are no locks")
	}
}
