package sqlite

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keelson-io/keelson/internal/storage/sqlitefile"
)

// fileLock is an advisory lock (flock) that ends with the process, however that ends. The
// file says who holds the lock. Only the holder removes the file, together with a
// directory that it has created for nothing. A process that is about to lock it notices
// this.
type fileLock struct {
	f        *os.File
	readOnly bool // the file does not say who holds the lock
}

// lockFile takes the lock. If another process has it, the result is an ErrLocked with the
// text that this process wrote.
func lockFile(path string) (*fileLock, error) {
	f, err := openLocked(path, os.O_RDWR|os.O_CREATE)
	if err != nil {
		return nil, err
	}
	if err := writeOwner(f); err != nil {
		_ = f.Close()
		return nil, fmt.Errorf("write %s: %w", path, err)
	}
	return &fileLock{f: f}, nil
}

// lockExisting is lockFile for a caller that changes nothing else. It also accepts a lock
// file that cannot be written. If there is no lock file, and no other process uses the
// database, the lock is nil.
func lockExisting(path string) (*fileLock, error) {
	f, err := openLocked(path, os.O_RDWR)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case errors.Is(err, fs.ErrPermission), errors.Is(err, unix.EROFS):
		if f, err = openLocked(path, os.O_RDONLY); err == nil {
			return &fileLock{f: f, readOnly: true}, nil
		}
		return nil, err
	case err != nil:
		return nil, err
	}
	_ = writeOwner(f) // the lock also holds without a name, as on a full disk
	return &fileLock{f: f}, nil
}

// writeOwner writes the holder's name into a locked file.
func writeOwner(f *os.File) error {
	host, _ := os.Hostname() // only for people
	holder := fmt.Sprintf("pid %d\nhost %s\nsince %s\n", os.Getpid(), host, time.Now().UTC().Format(time.RFC3339))
	return errors.Join(f.Truncate(0), writeAt(f, holder))
}

// checkLock returns the error that lockFile would return, and keeps no lock. It returns
// nil if there is no file.
func checkLock(path string) error {
	f, err := openLocked(path, os.O_RDWR)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return unlock(f)
}

// openLocked opens the file and locks it.
func openLocked(path string, flag int) (*os.File, error) {
	f, err := os.OpenFile(path, flag&^os.O_CREATE, 0o600)
	if errors.Is(err, fs.ErrNotExist) {
		f, err = replaceLock(path, flag)
	}
	if err != nil {
		return nil, err
	}
	err = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		holder, _ := io.ReadAll(io.LimitReader(f, 1024))
		_ = f.Close()
		who := strings.Join(strings.Fields(string(holder)), " ")
		if who == "" {
			who = "it has not written its name yet"
		}
		return nil, fmt.Errorf("%w (%s)", ErrLocked, who)
	}
	if err == nil {
		err = stillThere(f, path)
	}
	if err != nil {
		_ = f.Close()
		return nil, fmt.Errorf("lock %s: %w", path, err)
	}
	return f, nil
}

// replaceLock is os.OpenFile for a lock file that does not exist. Somebody may have taken that
// of a running server for stale.
func replaceLock(path string, flag int) (*os.File, error) {
	database := strings.TrimSuffix(path, ".lock")
	if pid, found := sqlitefile.User(database); found {
		return nil, fmt.Errorf("%w (pid %d has the database open, although the lock file is missing)", ErrLocked, pid)
	}
	info, err := os.Stat(database)
	if err != nil || flag&os.O_CREATE == 0 || os.Geteuid() != 0 {
		return os.OpenFile(path, flag, 0o600)
	}
	f, err := os.OpenFile(path, flag|os.O_EXCL, 0o600) // so that no link leads Chown elsewhere
	if err != nil {
		return os.OpenFile(path, flag, 0o600)
	}
	owner := info.Sys().(*syscall.Stat_t)
	_ = f.Chown(int(owner.Uid), int(owner.Gid)) // as SQLite does for its files; not every root may
	return f, nil
}

// stillThere makes sure that f is still the file at path.
func stillThere(f *os.File, path string) error {
	locked, err := f.Stat()
	if err != nil {
		return err
	}
	now, err := os.Stat(path)
	if err == nil && !os.SameFile(locked, now) {
		err = errors.New("another file has replaced it: try again")
	}
	return err
}

func writeAt(f *os.File, s string) error {
	_, err := f.WriteAt([]byte(s), 0)
	return err
}

// release releases the lock, if there is one. An empty file says that the holder ended
// normally.
func (l *fileLock) release() error {
	if l == nil {
		return nil
	}
	if l.readOnly {
		return unlock(l.f)
	}
	return errors.Join(l.f.Truncate(0), unlock(l.f))
}

// unlock releases the lock, even if a process that is just being started has the file
// open, too.
func unlock(f *os.File) error {
	return errors.Join(unix.Flock(int(f.Fd()), unix.LOCK_UN), f.Close())
}
