package sqlitefile

import (
	"os"

	"golang.org/x/sys/unix"
)

// User returns whether another process has the database at path open in SQLite, and its pid if
// that is known. The caller must not have it open: closing a file drops the process's locks.
func User(path string) (pid int, found bool) {
	for _, name := range []string{path + "-shm", path} {
		f, err := os.Open(name)
		if err != nil {
			continue // whoever needs the file reports this
		}
		lock := unix.Flock_t{Type: unix.F_WRLCK}
		err = unix.FcntlFlock(f.Fd(), unix.F_GETLK, &lock)
		_ = f.Close() // it was only read
		if err == nil && lock.Type != unix.F_UNLCK {
			return int(lock.Pid), true
		}
	}
	return 0, false
}
