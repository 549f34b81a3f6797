package snapshot

import (
	"errors"
	"io"
	"os"

	"github.com/keelson-io/keelson/internal/base/paced"
)

// CopyFile copies a file to a new one, which only its owner can read. Opening a database
// writes to it, so other programs' databases are copied first. The copy is not durable.
func CopyFile(to, from string) (err error) {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer func() { _ = in.Close() }() // opened only for reading
	out, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(paced.NewWriter(out), in)
	return errors.Join(err, out.Close())
}
