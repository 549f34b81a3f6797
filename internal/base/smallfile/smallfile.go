// Package smallfile reads the files that settings name. It limits their size, so that a wrong path,
// such as a database or /dev/zero, cannot fill the memory.
package smallfile

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
)

// The limits, which docs/configuration.md states.
const (
	MaxText = 1 << 20  // settings, passwords and keys
	MaxPEM  = 32 << 20 // certificates and revocation lists
)

// ErrTooLarge marks a file that exceeds its limit.
var ErrTooLarge = errors.New("the file is too large")

// Read is os.ReadFile for a file of at most limit bytes.
func Read(path string, limit int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	tooLarge := &fs.PathError{Op: "read", Path: path, Err: fmt.Errorf("%w: the limit is %d MiB", ErrTooLarge, limit>>20)}
	if info, err := f.Stat(); err == nil && info.Mode().IsRegular() && info.Size() > limit {
		return nil, tooLarge
	}
	content, err := io.ReadAll(io.LimitReader(f, limit+1)) // pipes and devices have no size
	if int64(len(content)) > limit {
		return nil, tooLarge
	}
	return content, err
}

// Check returns ErrTooLarge for a file that a library must not be given to read. It leaves other
// errors to that library, and also pipes, which can be read only once.
func Check(path string, limit int64) error {
	if info, err := os.Stat(path); err == nil && info.Mode().Type() == fs.ModeNamedPipe {
		return nil
	}
	if _, err := Read(path, limit); errors.Is(err, ErrTooLarge) {
		return err
	}
	return nil
}
