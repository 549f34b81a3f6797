package sqlitefile

import (
	"bytes"
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// journalOf returns a journal with one entry, and the offset of the entry's end.
func journalOf(value []byte) (file []byte, end int) {
	entry := eventlog.AppendBatch(make([]byte, EntryHeader), &eventlog.Batch{ID: eventlog.BatchID{1}, Records: []eventlog.Record{{
		Seq: 1, Position: 1, Kind: eventlog.KindPut, Revision: eventlog.Revision{Main: 2}, Key: []byte("key"), Value: value, CreateRevision: 2, Version: 1,
	}}})
	const salt = 0x0123456789abcdef
	SealEntry(entry, salt, 1, len(entry)-EntryHeader)
	file = append(JournalHeader(salt, 2), make([]byte, PageSize)...)
	return file, PageSize + copy(file[PageSize:], entry)
}

// TestNewestEntryFlips: no flipped bit drops the newest write. In the first sector it is damage.
func TestNewestEntryFlips(t *testing.T) {
	for _, size := range []int{10, 1200} {
		value := bytes.Repeat([]byte("v"), size)
		file, end := journalOf(value)
		for bit := 8 * PageSize; bit < 8*end; bit++ {
			file[bit/8] ^= 1 << (bit % 8)
			j := ParseJournal(file, 0)
			file[bit/8] ^= 1 << (bit % 8)
			recovered := len(j.Batches) == 1 && bytes.Equal(j.Batches[0].Records[0].Value, value)
			if first := bit/8 < PageSize+SectorSize; !recovered || first != (j.Damage != "") || first == j.Corrected {
				t.Fatalf("value of %d bytes, bit %d of byte %d: %+v", size, bit%8, bit/8-PageSize, j)
			}
		}
	}
}

// TestNewestEntryTorn: a power cut may lose any set of sectors, which is never damage.
func TestNewestEntryTorn(t *testing.T) {
	whole, _ := journalOf(bytes.Repeat([]byte("v"), 3900))
	for _, old := range []byte{0, 'o'} {
		for lost := 1; lost < 1<<8; lost++ {
			file := bytes.Clone(whole)
			for sector := range 8 {
				if lost>>sector&1 == 1 {
					copy(file[PageSize+sector*SectorSize:], bytes.Repeat([]byte{old}, SectorSize))
				}
			}
			if j := ParseJournal(file, 0); j.Damage != "" || len(j.Batches) > 0 {
				t.Fatalf("sectors %08b lost: %+v", lost, j)
			}
		}
	}
}

// TestJournalOfEarlierRelease: its header has no size, and its file ends with the last entry.
func TestJournalOfEarlierRelease(t *testing.T) {
	file, _ := journalOf([]byte("v"))
	clear(file[atPages:PageSize])
	if j := ParseJournal(file, 0); j.Damage != "" || len(j.Batches) != 1 {
		t.Errorf("%+v", j)
	}
}
