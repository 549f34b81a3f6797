package sqlitefile

import (
	"encoding/binary"
	"errors"
	"io"
	"os"
)

const (
	// PageSize is the size of the pages of the database and of the journal.
	PageSize = 4096

	// SectorSize is the unit that a disk writes atomically.
	SectorSize = 512

	// JournaledVersion is added to the schema version while other files may have writes that the database file lacks.
	JournaledVersion = 100

	// LazyVersion is added to it while clients may see writes that are not durable. Releases
	// without --lazy-sync then refuse the database, instead of reusing revisions.
	LazyVersion = 50

	// Repairing begins the file that takes the database's place while a repair installs its
	// result. The name of the directory with the original files follows.
	Repairing = "keelson repair was interrupted. Run it again. The original files are in "
)

// The header of the database. It has no checksum.
const (
	Magic         = "SQLite format 3\x00"
	ApplicationID = 0x6b65656c // "keel"

	AtWriteVersion  = 18 // above 2, SQLite refuses to write the file
	AtUserVersion   = 60
	AtApplicationID = 68
)

// ErrMissing means that a file with acknowledged writes is gone.
var ErrMissing = errors.New("the file is missing")

// PageFormat returns the page size of a database, and how many bytes of each page are reserved.
// They are PageSize and 0 unless another program has rebuilt the file.
func PageFormat(db io.ReaderAt) (size, reserved int, err error) {
	var header [21]byte
	_, err = db.ReadAt(header[:], 0)
	if size = int(binary.BigEndian.Uint16(header[16:])); size == 1 { // 65536 does not fit
		size = 1 << 16
	}
	return size, int(header[20]), err
}

// CorrectHeader rewrites the fields of the file's header that are the same in every database
// of keelson, if only one byte of them is wrong.
func CorrectHeader(db *os.File) error {
	var header [72]byte
	if _, err := db.ReadAt(header[:], 0); errors.Is(err, io.EOF) {
		return nil // the check reports it
	} else if err != nil {
		return err
	}
	want := SoundHeader(header)
	if Differ(header[:], want[:]) != 1 {
		return nil
	}
	_, err := db.WriteAt(want[:], 0)
	return err
}

// SoundHeader returns header with the fields that are the same in every database of keelson.
func SoundHeader(header [72]byte) [72]byte {
	copy(header[:], Magic)
	header[AtWriteVersion], header[AtWriteVersion+1] = 2, 2 // WAL mode
	copy(header[21:], []byte{64, 32, 32})                   // payload fractions
	binary.BigEndian.PutUint32(header[AtApplicationID:], ApplicationID)
	return header
}

// Differ returns in how many bytes a and b differ. They have the same length.
func Differ(a, b []byte) int {
	n := 0
	for i := range a {
		if a[i] != b[i] {
			n++
		}
	}
	return n
}

// crcPolynomial is Castagnoli's, with its bits reversed as in package crc32.
const crcPolynomial = 0x82f63b78

// ByteErrors yields the changes of a single byte that explain why n bytes have the CRC-32C
// got instead of want: the byte's offset, and the bits to flip. Other damage also yields a
// change, with a probability of about n/2^24.
func ByteErrors(n int, got, want uint32) func(yield func(int, byte) bool) {
	return func(yield func(int, byte) bool) {
		// A CRC is linear, so got^want is the CRC of the error alone. Running the register
		// backwards leaves just the wrong bits when it reaches their byte.
		r := got ^ want
		for at := n - 1; at >= 0 && r != 0; at-- {
			for range 8 {
				if r>>31 == 1 {
					r = (r^crcPolynomial)<<1 | 1
				} else {
					r <<= 1
				}
			}
			if r < 256 && !yield(at, byte(r)) {
				return
			}
		}
	}
}

// IsLazy reports whether a schema version includes LazyVersion.
func IsLazy(version int64) bool { return version%JournaledVersion >= LazyVersion }

// Schema returns a stored schema version without JournaledVersion and LazyVersion.
func Schema(stored int64) int64 {
	if stored < 0 || stored >= 2*JournaledVersion {
		return int64(uint32(stored)) // unknown, or damaged
	}
	return stored % LazyVersion
}
