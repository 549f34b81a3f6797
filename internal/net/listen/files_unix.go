//go:build unix

package listen

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// MaxFiles returns how many files the process may have open, or 0 if that is
// not known.
func MaxFiles() int {
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return 0
	}
	return int(min(uint64(limit.Cur), 1<<30)) //nolint:unconvert // int64 on FreeBSD
}

// reusePort lets others listen at the same address who ask for it, too.
func reusePort(_, _ string, raw syscall.RawConn) error {
	var err error
	if cerr := raw.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEPORT, 1) }); cerr != nil {
		return cerr
	}
	return err
}
