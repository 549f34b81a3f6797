package serve

import (
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// timerSlack returns the slack of the calling thread, or 0 if it is unknown.
func timerSlack() time.Duration {
	nanoseconds, _ := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	return time.Duration(nanoseconds)
}

// setTimerSlack sets the slack of all threads, the runtime's monitor included. New threads
// inherit it. It fails in a program with cgo, whose threads Go does not all know.
func setTimerSlack(slack time.Duration) error {
	if _, _, errno := syscall.AllThreadsSyscall(unix.SYS_PRCTL, unix.PR_SET_TIMERSLACK, uintptr(slack), 0); errno != 0 {
		return errno
	}
	return nil
}
