package sqlitefile

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"io/fs"
	"os"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// Receipt records the newest commit of batches outside SQLite's files, which any SQLite program
// may rewrite. It is in the second sector of the journal, which earlier releases do not read:
//
//	position(8) salts(8) frames(4) checksum(4)
//
// It is written after the commit's fsync, and not synced itself. So it may be out of date after
// a power cut, but it is never ahead of the database.
type Receipt struct {
	Position eventlog.Position // 0 if there is no valid receipt
	salts    [8]byte           // of the WAL
	frames   int64             // committed to that WAL
}

const (
	atReceipt   = SectorSize
	receiptSize = 24
)

// WriteReceipt records that the database has committed position. shm is its -shm file, and no
// other commit may be in flight.
func WriteReceipt(journal io.WriterAt, shm io.ReaderAt, position eventlog.Position) error {
	var index [40]byte // see ReadIndex
	if _, err := shm.ReadAt(index[:], 0); err != nil {
		return err
	}
	b := binary.BigEndian.AppendUint64(make([]byte, 0, receiptSize), uint64(position))
	b = binary.BigEndian.AppendUint32(append(b, index[32:]...), binary.NativeEndian.Uint32(index[16:]))
	_, err := journal.WriteAt(binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli)), atReceipt)
	return err
}

// readReceipt returns the receipt in the journal at path.
func readReceipt(path string) (Receipt, error) {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return Receipt{}, nil
	}
	if err != nil {
		return Receipt{}, err
	}
	defer f.Close()
	var start [atReceipt + receiptSize]byte
	n, err := f.ReadAt(start[:], 0)
	return parseReceipt(start[:n]), atEnd(err)
}

func parseReceipt(journal []byte) Receipt {
	if len(journal) < atReceipt+receiptSize {
		return Receipt{}
	}
	b := journal[atReceipt:]
	if binary.BigEndian.Uint32(b[20:]) != crc32.Checksum(b[:20], castagnoli) {
		return Receipt{}
	}
	return Receipt{eventlog.Position(binary.BigEndian.Uint64(b)), [8]byte(b[8:]), int64(binary.BigEndian.Uint32(b[16:]))}
}
