package sqlite

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/bits"
	"os"
	"strings"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/base/hints"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/sqlitefile"
)

// IsDatabase reports whether the file at path is a database of a Log, of any version. It
// may be damaged.
func IsDatabase(path string) bool {
	err := checkFile(path)
	return err == nil || errors.Is(err, ErrNewer) || errors.Is(err, errHeader)
}

// checkFile checks the header of the file at path before SQLite opens it. If there is no
// file, the error is fs.ErrNotExist.
func checkFile(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	var header [100]byte
	n, err := io.ReadFull(f, header[:])
	isSQLite := string(header[:len(sqlitefile.Magic)]) == sqlitefile.Magic && n >= len(sqlitefile.Magic)
	id := binary.BigEndian.Uint32(header[sqlitefile.AtApplicationID:])
	switch {
	case n == 0 && errors.Is(err, io.EOF):
		return fmt.Errorf("%w: the file is empty", eventlog.ErrCorrupt)
	case err != nil && !errors.Is(err, io.ErrUnexpectedEOF):
		return err
	case string(header[:n]) == cutOff, string(header[:n]) == begun:
		return layout.ErrImporting
	case strings.HasPrefix(string(header[:n]), sqlitefile.Repairing):
		return advice.Hint(fmt.Errorf("%w: a repair was interrupted", eventlog.ErrCorrupt), "; to finish it, run: %s", hints.RepairCommand(path))
	case header == [100]byte{}:
		return fmt.Errorf("%w: it has only zeros", errHeader)
	case !isSQLite && id != applicationID:
		return fmt.Errorf("%w: it is not an SQLite file", ErrForeign)
	case !isSQLite:
		return fmt.Errorf("%w: it begins with %q", errHeader, header[:len(sqlitefile.Magic)])
	case n < len(header):
		return fmt.Errorf("%w: the file ends after %d bytes", eventlog.ErrCorrupt, n)
	case bits.OnesCount32(id^applicationID) == 1: // too close to be another program's id
		return fmt.Errorf("%w: its application_id is %#x, not %#x", errHeader, id, applicationID)
	case id != applicationID:
		return fmt.Errorf("%w: its application_id is %#x, not %#x", ErrForeign, id, applicationID)
	}
	if version := sqlitefile.Schema(int64(binary.BigEndian.Uint32(header[sqlitefile.AtUserVersion:]))); version > raisedVersion {
		return newer(version, raisedVersion)
	}
	if header[sqlitefile.AtWriteVersion] > 2 {
		return fmt.Errorf("%w: its write version is %d, not 2", errHeader, header[sqlitefile.AtWriteVersion])
	}
	return nil
}

// newer returns the error for a schema version above the supported one. Damage to the
// version looks the same.
func newer(version int64, supported int) error {
	return fmt.Errorf("%w: it has schema version %d, and this keelson supports versions up to %d; if no newer keelson has used it, its header is corrupt",
		ErrNewer, version, supported)
}
