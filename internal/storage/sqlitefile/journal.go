package sqlitefile

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// The journal, with big-endian numbers:
//
//	page 0    magic, salt(8), checksum(4), pages(4), checksum(4); a Receipt
//	page 1 …  entries of whole pages: salt(8), position(8), length(4), checksum(4), batch
//
// The salt is 0 while the journal is not in use. pages is the size of the file, which shows
// a truncation; earlier releases neither write nor read it.
//
// Each entry is durable before the next one is written. So a power cut can only tear the
// newest entry, which nobody has acknowledged, and it leaves each sector old or new:
//
//	first sector is old            there is no entry
//	first sector is new, but wrong damage; an entry of one sector cannot be torn
//	one wrong byte elsewhere       damage, or an old sector that is almost the same; the
//	                               checksums give the byte back, which is right in both cases
//	more wrong bytes elsewhere     taken for torn; the format cannot tell
const (
	journalMagic = "keelson batches1"
	atSalt       = len(journalMagic)
	atPages      = atSalt + 8 + 4

	// EntryHeader is the offset of the batch in an entry.
	EntryHeader = 8 + 8 + 4 + 4
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// JournalHeader returns the first page of a journal of so many pages.
func JournalHeader(salt uint64, pages int64) []byte {
	b := binary.BigEndian.AppendUint64(append(make([]byte, 0, PageSize), journalMagic...), salt)
	b = binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
	b = binary.BigEndian.AppendUint32(b, uint32(pages))
	b = binary.BigEndian.AppendUint32(b, crc32.Checksum(b[atPages:], castagnoli))
	return b[:PageSize]
}

// SealEntry fills in the header of an entry whose batch has n bytes.
func SealEntry(entry []byte, salt uint64, position eventlog.Position, n int) {
	binary.BigEndian.PutUint64(entry, salt)
	binary.BigEndian.PutUint64(entry[8:], uint64(position))
	binary.BigEndian.PutUint32(entry[16:], uint32(n))
	binary.BigEndian.PutUint32(entry[20:], entrySum(entry, n))
}

// entrySum returns the checksum of an entry whose batch has n bytes.
func entrySum(entry []byte, n int) uint32 {
	sum := crc32.Update(0, castagnoli, entry[:20])
	return crc32.Update(sum, castagnoli, entry[EntryHeader:EntryHeader+n])
}

// EntryData returns the encoded batch of the intact entry that pages begins with, or nil.
func EntryData(pages, salt []byte) []byte {
	if len(pages) < EntryHeader {
		return nil
	}
	n := int64(binary.BigEndian.Uint32(pages[16:]))
	if !bytes.Equal(pages[:8], salt) || EntryHeader+n > int64(len(pages)) ||
		binary.BigEndian.Uint32(pages[20:]) != entrySum(pages, int(n)) {
		return nil
	}
	return pages[EntryHeader:][:n]
}

// Journal is what a journal has after the end of the database.
type Journal struct {
	InUse bool

	// Batches follow the database without a gap, and Beyond come after the first gap. Both
	// include damaged entries that could be corrected.
	Batches, Beyond []*eventlog.Batch

	Damage    string // the first damage that was found; empty if there is none
	Uncertain bool   // acknowledged batches may follow the last one that could be read
	Corrected bool   // the newest entry had one wrong byte, which a power cut can explain
	Torn      bool   // the newest entry is incomplete, and is dropped

	Lost int64 // batches that the receipt counts, and that neither the database nor Batches have
}

func (j *Journal) damaged(format string, args ...any) {
	j.Damage = cmp.Or(j.Damage, fmt.Sprintf(format, args...))
}

// ParseJournal returns the batches of a journal after position after. It ignores damage to
// earlier entries.
func ParseJournal(file []byte, after eventlog.Position) Journal {
	j := Journal{Lost: int64(max(parseReceipt(file).Position-after, 0))}
	salt := j.header(file)
	if salt == nil {
		return j
	}
	var entries []entry
	for at := PageSize; at+SectorSize <= len(file); at += PageSize {
		e := readEntry(file[at:], salt, after)
		if e.position > after {
			entries = append(entries, e)
		}
		at += max(e.size-1, 0) / PageSize * PageSize
	}
	slices.SortStableFunc(entries, func(a, b entry) int { return cmp.Compare(a.position, b.position) })
	for i, e := range entries {
		newest, want := i == len(entries)-1, after+1+eventlog.Position(len(j.Batches))
		if e.position != want {
			j.damaged("the batch at position %d is missing, and there is one at %d", want, e.position)
		}
		if e.state == rotten || e.state == torn && !newest {
			j.damaged("the batch at position %d is damaged", e.position)
		}
		j.Corrected = e.state == torn && e.batch != nil
		j.Torn = e.state == torn && e.batch == nil
		switch {
		case e.batch == nil:
			j.Uncertain = j.Uncertain || newest && j.Damage != ""
		case e.position == want:
			j.Batches, j.Lost = append(j.Batches, e.batch), max(j.Lost-1, 0)
		default:
			j.Beyond = append(j.Beyond, e.batch)
		}
	}
	return j
}

// header returns the salt, or nil if there are no entries to read.
func (j *Journal) header(file []byte) []byte {
	if len(file) < PageSize {
		j.InUse, j.Uncertain = true, true
		j.damaged("the file is truncated to %d bytes", len(file))
		return nil
	}
	salt, pages := file[atSalt:][:8], int64(binary.BigEndian.Uint32(file[atPages:]))
	want := JournalHeader(binary.BigEndian.Uint64(salt), pages)
	if !bytes.Equal(file[:atPages], want[:atPages]) {
		j.damaged("the header is damaged")
		// The first entry of each use is on page 1, and its checksum covers the salt.
		if first := file[PageSize:]; len(first) >= SectorSize && EntryData(first, first[:8]) != nil {
			salt = first[:8]
		} else {
			j.Uncertain = true
		}
	} else if binary.BigEndian.Uint64(salt) == 0 {
		return nil
	}
	j.InUse = true
	if bytes.Equal(file[atPages:][:8], want[atPages:][:8]) && int64(len(file)) < pages*PageSize {
		j.Uncertain = true
		j.damaged("the file is truncated to %d of %d bytes", len(file), pages*PageSize)
	}
	return salt
}

type entryState int

const (
	intact entryState = iota
	torn              // a power cut can explain what is wrong
	rotten            // it cannot
)

// entry is what begins on a page of the journal.
type entry struct {
	position eventlog.Position // 0: no entry begins here
	state    entryState
	batch    *eventlog.Batch // nil if it cannot be recovered, or the database has it
	size     int             // bytes that are known to belong to the entry
}

// readEntry reads the entry that pages begins with. It decodes only batches after position
// after.
func readEntry(pages, salt []byte, after eventlog.Position) entry {
	e := entry{position: eventlog.Position(binary.BigEndian.Uint64(pages[8:]))}
	if data := EntryData(pages, salt); data != nil {
		if e.size = EntryHeader + len(data); e.position > after {
			if e.batch = decode(data, e.position); e.batch == nil {
				e.state = rotten
			}
		}
		return e
	}
	// The salt is random, so nothing else comes this close to it.
	if Differ(pages[:8], salt) > 2 {
		return entry{}
	}
	// The batch repeats the position, with a checksum of its own.
	w := walkBatch(pages[EntryHeader:])
	agrees := w.position == e.position
	if w.position != 0 {
		e.position = w.position
	}
	if e.position <= after {
		return entry{}
	}
	e.state = rotten
	if w.whole { // only the entry's header is damaged
		e.size = EntryHeader + w.end
		e.batch = decode(pages[EntryHeader:e.size], e.position)
		return e
	}
	size := EntryHeader + int64(binary.BigEndian.Uint32(pages[16:]))
	if agrees && bytes.Equal(pages[:8], salt) && size > SectorSize && EntryHeader+w.end > SectorSize {
		e.state = torn
	}
	if size <= int64(len(pages)) {
		e.correct(bytes.Clone(pages[:size]))
	}
	return e
}

// correct recovers the batch if just one of its bytes is wrong. The batch's own checksums
// confirm the correction.
func (e *entry) correct(raw []byte) {
	data := raw[EntryHeader:]
	for at, flip := range ByteErrors(len(data), entrySum(raw, len(data)), binary.BigEndian.Uint32(raw[20:])) {
		data[at] ^= flip
		if e.batch = decode(data, e.position); e.batch != nil {
			if e.size = len(raw); EntryHeader+at < SectorSize {
				e.state = rotten
			}
			return
		}
		data[at] ^= flip
	}
}

// decode returns the batch in data, or nil if it is damaged or has another position.
func decode(data []byte, position eventlog.Position) *eventlog.Batch {
	if b, err := eventlog.DecodeBatch(data); err == nil && b.Position() == position {
		return b
	}
	return nil
}

// walked says how far an encoded batch is intact.
type walked struct {
	position eventlog.Position // 0 if the batch's header is damaged
	whole    bool
	end      int // of the batch if it is whole; otherwise the fault is before this offset
}

// walkBatch reads the batch that data begins with, without knowing its length. See
// eventlog.AppendBatch for the format.
func walkBatch(data []byte) walked {
	at := 1 + len(eventlog.BatchID{})
	var numbers [3]uint64 // base, first seq, count
	for i := range numbers {
		v, n := binary.Uvarint(data[at:])
		numbers[i], at = v, at+max(n, 0)
	}
	if binary.BigEndian.Uint32(data[at:]) != crc32.Checksum(data[:at], castagnoli) {
		return walked{}
	}
	base, seq := int64(numbers[0]/2), int64(numbers[1]/2) // signed varints, never negative
	w := walked{position: eventlog.Position(base + 1), end: at + 4}
	for i := range int64(numbers[2]) {
		_, rest, err := eventlog.DecodeRecord(seq+i, data[w.end:])
		w.end = len(data) - len(rest) // after an error, rest follows the part that is wrong
		if err != nil {
			return w
		}
	}
	w.whole = true
	return w
}
