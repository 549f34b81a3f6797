//go:build !unix

package listen

import (
	"errors"
	"syscall"
)

// MaxFiles returns how many files the process may have open, or 0 if that is
// not known.
func MaxFiles() int { return 0 }

func reusePort(string, string, syscall.RawConn) error {
	return errors.New("this system has no SO_REUSEPORT")
}
