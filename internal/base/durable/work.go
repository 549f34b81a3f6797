package durable

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Work is a directory for temporary files, which may be secret. The process holds a
// file lock on it for as long as it lives. So others can recognize what a killed
// process has left. A network file system may have no locks: then these files stay for a day.
type Work struct {
	Dir  string
	lock *os.File
}

const workPattern = ".keelson-*.partial"

// NewWork makes one in dir, which is made if it is not there.
func NewWork(dir string) (*Work, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	made, err := os.MkdirTemp(dir, workPattern)
	if err != nil {
		return nil, err
	}
	w := &Work{Dir: made}
	if w.lock, err = os.OpenFile(filepath.Join(made, "lock"), os.O_RDWR|os.O_CREATE, 0o600); err != nil {
		return nil, errors.Join(err, w.Remove())
	}
	if err := unix.Flock(int(w.lock.Fd()), unix.LOCK_EX|unix.LOCK_NB); errors.Is(err, unix.EWOULDBLOCK) { // another process that begins has taken it for abandoned
		return nil, errors.Join(err, w.Remove())
	}
	return w, nil
}

// Remove removes it with all that is in it.
func (w *Work) Remove() error {
	// NFS and FUSE keep an open file under a hidden name, and learn of a close a little later.
	if w.lock != nil {
		_ = w.lock.Close() // nothing was written
	}
	err := os.RemoveAll(w.Dir)
	for pause := time.Millisecond; pause < time.Second && (errors.Is(err, unix.ENOTEMPTY) || errors.Is(err, unix.EBUSY)); pause *= 2 {
		time.Sleep(pause)
		err = os.RemoveAll(w.Dir)
	}
	return err
}

// ClearWork removes what ended processes have left in dir. If everybody can write to dir, as to
// /tmp, it leaves the files of other users, which could be a trap.
func ClearWork(dir string) error {
	info, err := os.Stat(dir)
	public := err == nil && info.Mode()&fs.ModeSticky != 0
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, e := range entries {
		if left, _ := filepath.Match(workPattern, e.Name()); !left {
			continue
		}
		if info, gone := e.Info(); gone == nil && info.IsDir() && (!public || int(info.Sys().(*syscall.Stat_t).Uid) == os.Geteuid()) {
			err = errors.Join(err, clearOne(filepath.Join(dir, e.Name()), time.Since(info.ModTime())))
		}
	}
	return err
}

// clearOne removes one directory of work unless its process lives.
func clearOne(dir string, age time.Duration) error {
	lock, err := os.OpenFile(filepath.Join(dir, "lock"), os.O_RDWR|os.O_CREATE, 0o600)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // another was faster
	}
	if err != nil {
		return err
	}
	if abandoned(unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB), age) {
		return (&Work{dir, lock}).Remove()
	}
	return lock.Close()
}

// abandoned decides by the attempt to take the lock, or by age if the file system has no locks.
func abandoned(lockErr error, age time.Duration) bool {
	return lockErr == nil || !errors.Is(lockErr, unix.EWOULDBLOCK) && age > 24*time.Hour
}
