package sqlitefile

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// SQLite takes the first frame of the WAL with a wrong checksum for the end of the log.
// After a power cut this is right. But if a bit has changed on the disk, the acknowledged
// batches behind it would be lost silently. CheckWAL tells the two cases apart, before
// SQLite opens the file.
//
// What a power cut can do: every commit is synced before the next transaction writes, and
// the header before the first frame. So only the last transaction can be torn. It may
// lack whole sectors, which then have their old content: frames from an earlier use of
// the file, or zeros. If a sector existed before and is only appended to, it keeps its
// old content, as SQLite's own durability requires (SQLITE_IOCAP_POWERSAFE_OVERWRITE).
//
// Some frames stay until others overwrite them: those of a transaction that was rolled
// back, or that a killed process had begun. They are chained to another frame than the
// one now before them, and none of them commits. If a torn commit is overwritten, its
// commit frame may remain, but no frame that is chained to it. So there is damage if,
// after the first frame with a wrong checksum, a commit is followed by a frame that is
// chained to it.
//
// Without this proof, damage can only be in the last transaction, or at the end of the
// one before. There are two more signs of it:
//
//   - The index of a killed process, or its Receipt, counts more committed frames than are
//     valid. This also shows a file that has become shorter.
//   - A single byte is wrong (see oneByte) in a committed transaction that is too small to
//     have spilled. A transaction that outgrows the cache writes frames early, overwrites
//     them in place, and corrects their checksums only when it commits. A crash can then
//     leave any difference, however small.
//
// Other damage to these two transactions remains unknown if both are lost or, after a power
// cut, out of date.

// spillFrames is a lower bound for the frames of a transaction that has spilled: about half
// of the writer's page cache.
const spillFrames = 256

// CheckWAL returns an ErrCorrupt if the WAL of the database at path is damaged, or a
// ErrMissing. Nobody else may write to it meanwhile.
func CheckWAL(path string, index Index) error {
	var lost error
	if index.LostWAL(path) {
		lost = fmt.Errorf("%s-wal: %w or empty, and the database lacks %d of its frames", path, ErrMissing, index.Committed-index.Copied)
	}
	f, err := os.Open(path + "-wal")
	if errors.Is(err, fs.ErrNotExist) {
		return lost
	}
	if err != nil {
		return err
	}
	defer f.Close()
	if foreignPages(path, f) {
		return nil // left to SQLite
	}
	what, _, err := WALDamage(f, index)
	if err != nil || what == "" {
		return cmp.Or(err, lost)
	}
	return fmt.Errorf("%w: %s: %s", eventlog.ErrCorrupt, f.Name(), what)
}

// MayHaveFrames reports whether SQLite would look for frames in the WAL at path: something
// follows the header, whose magic and page size are valid.
func MayHaveFrames(path string) bool {
	f, err := os.Open(path)
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist) // SQLite reports other errors
	}
	defer f.Close()
	var start [WALHeader + 1]byte
	if _, err := f.ReadAt(start[:], 0); err != nil {
		return !errors.Is(err, io.EOF)
	}
	magic, size := binary.BigEndian.Uint32(start[:]), binary.BigEndian.Uint32(start[8:])
	return magic&^1 == WALMagic && size >= 512 && size <= 1<<16 && size&(size-1) == 0
}

// foreignPages reports whether the database at path and its WAL agree on a page size that
// another program has chosen.
func foreignPages(path string, wal io.ReaderAt) bool {
	var header [12]byte
	_, err := wal.ReadAt(header[:], 0)
	walSize := int(binary.BigEndian.Uint32(header[8:]))
	if err != nil || walSize == PageSize {
		return false
	}
	db, err := os.Open(path)
	if err != nil {
		return false
	}
	defer db.Close()
	size, _, err := PageFormat(db)
	return err == nil && size == walSize
}

// WALDamage reports what is damaged in a WAL, and where. what is empty if nothing is.
func WALDamage(file io.Reader, index Index) (what string, offset int64, err error) {
	r := bufio.NewReaderSize(file, 64*FrameSize)
	var header [WALHeader]byte
	if _, err := io.ReadFull(r, header[:]); err != nil {
		return "", 0, atEnd(err)
	}
	w := NewWALScanner(header[:])
	committed := WALHeader + index.Frames(w.salts)*FrameSize
	if _, err := r.Peek(FrameSize); err != nil && committed == WALHeader {
		return "", 0, atEnd(err) // without a frame nothing can be lost
	}
	if !w.ValidHeader(header[:]) {
		empty, err := onlyZeros(io.MultiReader(bytes.NewReader(header[:]), r))
		if err != nil || empty {
			return "", 0, err
		}
		return "the header is damaged", 0, nil
	}
	if size := binary.BigEndian.Uint32(header[8:]); size != PageSize {
		return fmt.Sprintf("it belongs to a database with pages of %d bytes", size), 0, nil
	}
	frame := make([]byte, FrameSize)
	for offset = WALHeader; ; offset += FrameSize {
		if _, err := io.ReadFull(r, frame); err != nil {
			if atEnd(err) == nil && offset < committed {
				return fmt.Sprintf("it ends after %d of %d committed frames", offset/FrameSize, committed/FrameSize), offset, nil
			}
			return "", 0, atEnd(err)
		}
		if w.Next(frame, offset) || w.Broken != 0 && w.Broken < committed {
			return fmt.Sprintf("frame %d, at offset %d, is damaged", (w.Broken-WALHeader)/FrameSize+1, w.Broken), w.Broken, nil
		}
	}
}

// atEnd returns nil if err is the end of the file, even in the middle of a frame.
func atEnd(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return nil
	}
	return err
}

func onlyZeros(r io.Reader) (bool, error) {
	buf := make([]byte, PageSize)
	for {
		n, err := r.Read(buf)
		if !allZeros(buf[:n]) {
			return false, nil
		}
		if err != nil {
			return true, atEnd(err)
		}
	}
}

func allZeros(b []byte) bool { return len(bytes.Trim(b, "\x00")) == 0 }

// WALScanner reads the frames of a WAL in order.
type WALScanner struct {
	Summer
	salts   [8]byte
	prev    Sum   // the checksum in the frame before
	frames  int   // since the last valid commit
	Broken  int64 // offset of the first frame with a wrong checksum; 0: none yet
	sum     Sum   // the checksum that this frame should have
	suspect bool  // one byte of this frame is wrong
	commit  bool  // after Broken: the frame before ends a transaction
}

// NewWALScanner returns a scanner for the frames that follow header.
func NewWALScanner(header []byte) WALScanner {
	return WALScanner{Summer: Summer{BigEndian: header[3]&1 != 0}, salts: [8]byte(header[16:]), prev: StoredSum(header[24:])}
}

// Next reads the frame at offset. It reports whether the frame at w.Broken is now known
// to be damaged.
func (w *WALScanner) Next(frame []byte, offset int64) (damaged bool) {
	stored := StoredSum(frame[16:])
	ours := [8]byte(frame[8:]) == w.salts
	commits := binary.BigEndian.Uint32(frame[4:]) != 0
	chained, ends := false, false // ends: the transaction of the broken frame commits here
	w.frames++
	switch {
	case w.Broken == 0:
		sum := w.AddFrame(w.prev, frame)
		if chained = ours && sum == stored; !chained {
			w.Broken, w.sum = offset, sum
			w.suspect, ends = w.oneByte(frame, offset)
			ends = ends || commits
		} else if commits {
			w.frames = 0
		}
	case ours:
		chained = w.AddFrame(w.prev, frame) == stored
		onlySum := offset == w.Broken+FrameSize && Differ(w.prev.Bytes(), w.sum.Bytes()) == 1 && w.AddFrame(w.sum, frame) == stored
		damaged = (chained || onlySum) && w.commit
		w.suspect = w.suspect || onlySum
		ends = (chained || onlySum) && commits
	}
	// A frame header that is within one sector is whole, even if the frame's content is
	// not.
	trusted := chained || offset%SectorSize <= SectorSize-FrameHeader
	w.commit = w.Broken != 0 && trusted && commits
	w.prev = stored
	return damaged || w.suspect && ends && w.frames < spillFrames
}

// oneByte reports whether the frame at w.Broken would have a correct checksum if one byte
// were different, and a power cut cannot explain that byte. inCommit says that the byte is
// in the field commit.
//
// A false alarm after a power cut needs one of these coincidences:
//   - A frame of another origin fits in all but one of 8 bytes. The probability is below
//     2^-40.
//   - A frame lacks exactly one sector. In its place is a sector from an earlier use of
//     the file, at least walTarget bytes of log before, which differs only in that byte,
//     or only in the highest bytes of words: those reach just 16 bits of the checksum.
//     It would have to belong to the same page, and be at the same place by chance. The
//     pages that change least (the row of kept, a pointer map) change in several bytes
//     over so many transactions.
//
// A lost sector of zeros is more likely. So neither that, nor a byte that it could
// explain, counts as damage.
func (w *WALScanner) oneByte(frame []byte, offset int64) (found, inCommit bool) {
	stored := StoredSum(frame[16:])
	if stored == w.sum {
		return Differ(frame[8:16], w.salts[:]) == 1, false
	}
	if [8]byte(frame[8:]) != w.salts {
		return false, false
	}
	fixes := w.Fixes(frame, w.sum)
	for _, fix := range fixes {
		sector := (offset+int64(fix.At))/SectorSize*SectorSize - offset
		if allZeros(frame[max(sector, 0):min(sector+SectorSize, FrameSize)]) {
			return false, false
		}
	}
	return len(fixes) > 0 || Differ(stored.Bytes(), w.sum.Bytes()) == 1, len(fixes) == 1 && fixes[0].At == 4
}
