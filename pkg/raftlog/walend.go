package raftlog

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"os"
	"path/filepath"

	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/base/hints"
	"github.com/keelson-io/keelson/internal/storage/layout"
)

const (
	walFrame     = 8   // bytes before each record: its length, and that of its padding
	walAlignment = 8   // of records
	walHeader    = 14  // the most bytes of a record before its data: type, checksum, length
	walSector    = 512 // a disk writes a sector whole or not at all

	// maxSearched is the number of bytes in which flippedBit searches. Each bit has a
	// chance of 2^-32 to fit a torn record by accident.
	maxSearched = 32 << 10
)

// checkEnd returns an error if the WAL in dir has damage that etcd's package wal would
// skip. That package ends a log without an error at zeros, at a record that is longer than
// the file, and at a bad record with zeros in it; and no checksum covers a record's type.
//
// Records are written over zeros, so a power cut leaves the newest file with some sectors
// of its last write, and with zeros in place of the others. Anything else is damage.
func checkEnd(dir string) error {
	files, err := durable.Match(dir, "*.wal") // in order
	if err != nil {
		return err
	}
	for i, file := range files {
		data, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		end, sum := validRecords(data)
		if isZero(data[end:]) {
			continue
		}
		why := "a newer file follows"
		if i == len(files)-1 {
			why = whyNotTorn(data, end, sum)
		}
		if why != "" {
			return fmt.Errorf("%s is damaged at byte %d: %s", file, end, why)
		}
	}
	return nil
}

// ragged describes a newest file of the WAL that does not end in order.
type ragged struct {
	file string
	end  int // of its valid records

	torn bool // an incomplete record follows, as after a power cut

	// The file is shorter than it was allocated, and ends in its records. No crash does that.
	truncated bool
}

// findRagged reads the newest file of the WAL in dir. Errors are left to whoever opens it.
func findRagged(dir string) (r ragged) {
	files, _ := durable.Match(dir, "*.wal")
	if len(files) == 0 {
		return r
	}
	r.file = files[len(files)-1]
	data, err := os.ReadFile(r.file)
	if err != nil {
		return r
	}
	r.end, _ = validRecords(data)
	r.torn = !isZero(data[r.end:])
	useSegmentSize()
	r.truncated = int64(len(data)) < wal.SegmentSizeBytes && (r.torn || len(data)-r.end < walFrame)
	return r
}

// String says what is wrong, or is empty.
func (r ragged) String() string {
	switch {
	case r.truncated:
		return fmt.Sprintf("%s has been truncated: its records end at byte %d, and acknowledged entries may be missing", r.file, r.end)
	case r.torn:
		return fmt.Sprintf("%s ends with an incomplete record at byte %d, as after a power cut; a start drops it", r.file, r.end)
	}
	return ""
}

// openAndReport is openDisk for the node of opt. It logs what it drops at the end of the WAL.
func openAndReport(opt Options, id Identity, members Members) (*disk, error) {
	dir := filepath.Join(opt.Dir, layout.Raft)
	r := findRagged(filepath.Join(dir, layout.WAL))
	d, err := openDisk(dir, id, members)
	switch {
	case err != nil:
		return nil, err
	case r.truncated:
		opt.Logger.Warnf("%v. They are lost unless other nodes have them%s", r, hints.TruncatedWAL)
		if err := os.Truncate(r.file, wal.SegmentSizeBytes); err != nil { // else it would look truncated again
			return nil, errors.Join(err, d.close())
		}
	case r.torn:
		opt.Logger.Info(r.String())
	}
	return d, nil
}

// validRecords returns where the valid records of a file end, and their checksum.
func validRecords(data []byte) (end int, sum uint32) {
	for {
		r, size := recordAt(data[end:])
		if end == 0 && r.GetType() == wal.CrcType { // continues the previous file's checksum
			sum = r.GetCrc()
		}
		if !follows(r, sum) || !fitsType(r) {
			return end, sum
		}
		end, sum = end+size, r.GetCrc()
	}
}

// follows reports whether r is the record after one with checksum sum.
func follows(r *walpb.Record, sum uint32) bool {
	return r != nil && r.Crc != nil && r.GetCrc() == crc32.Update(sum, castagnoli, r.Data)
}

// fitsType reports whether the data of r is of its type. The types of entries and of states
// differ in one bit, and each decodes as the other.
func fitsType(r *walpb.Record) bool {
	switch r.GetType() {
	case wal.EntryType:
		var e raftpb.Entry
		return proto.Unmarshal(r.Data, &e) == nil && (e.GetType() == raftpb.EntryNormal || len(e.Data) > 0)
	case wal.StateType:
		var s raftpb.HardState
		return proto.Unmarshal(r.Data, &s) == nil && s.GetTerm() > 0 && len(s.ProtoReflect().GetUnknown()) == 0
	case wal.CrcType:
		return len(r.Data) == 0
	case wal.MetadataType, wal.SnapshotType:
		return true
	}
	return false
}

// whyNotTorn returns why a power cut cannot have left the invalid record at byte at of a
// file, or "" if it can. sum is the checksum of the records before it.
func whyNotTorn(data []byte, at int, sum uint32) string {
	if len(data)-at < walFrame {
		return ""
	}
	length, padding := frameAt(data[at:])
	end := at + walFrame + int(min(length+padding, uint64(len(data)-at-walFrame)))
	cut := length+padding > uint64(end-at-walFrame) // the write was to extend the file
	r, _ := recordAt(data[at:])
	switch {
	case follows(r, sum):
		return "the type of the record is wrong"
	case length > math.MaxInt32, length == 0 && !unwritten(data, at, at), length > 0 && wholeButForFrame(data[at:], sum):
		return "the length of the record is wrong"
	case syncedAfter(data[at:], end-at):
		return "durable records follow there"
	case length == 0:
		return ""
	case !cut && !anyUnwritten(data, at, end):
		return "the record was written whole, and its checksum does not match"
	case flippedInHeader(data, at, end, sum), r != nil && flippedBit(data, at, at+walFrame+int(length), r, sum):
		return "one bit of the record is flipped"
	}
	return ""
}

// unwritten reports whether the sector with byte i has only zeros from byte from on.
func unwritten(data []byte, from, i int) bool {
	begin := i - i%walSector
	return isZero(data[max(from, begin):min(begin+walSector, len(data))])
}

// anyUnwritten reports whether the record from at to end lies in a sector of zeros.
func anyUnwritten(data []byte, at, end int) bool {
	for i := at; i < end; i += walSector - i%walSector {
		if unwritten(data, at, i) {
			return true
		}
	}
	return false
}

func isZero(data []byte) bool { return bytes.Count(data, []byte{0}) == len(data) }

// wholeButForFrame reports whether the record at the beginning of data is valid when its
// own fields say how long it is, and not its frame.
func wholeButForFrame(data []byte, sum uint32) bool {
	data = data[walFrame:]
	size := 0
	for range 3 { // type, checksum, data
		_, _, n := protowire.ConsumeField(data[size:])
		if n < 0 {
			return false
		}
		size += n
	}
	r, padded := &walpb.Record{}, (size+walAlignment-1)/walAlignment*walAlignment
	return padded <= len(data) && proto.Unmarshal(data[:size], r) == nil && follows(r, sum)
}

// flippedInHeader reports whether one bit before its data makes the record from at to end
// valid. Such a record may look torn because its values have sectors of zeros.
func flippedInHeader(data []byte, at, end int, sum uint32) bool {
	record := bytes.Clone(data[at:end])
	for i := walFrame; i < min(walFrame+walHeader, len(record)) && !unwritten(data, at, at+i); i++ {
		for bit := range 8 {
			record[i] ^= 1 << bit
			if r, _ := recordAt(record); follows(r, sum) {
				return true
			}
			record[i] ^= 1 << bit
		}
	}
	return false
}

// flippedBit is flippedInHeader for the data of r, which ends at byte end. A CRC is linear:
// a flipped bit changes it by a value that depends only on the bit's distance from the end.
// A bit in a sector of zeros does not count, since that sector may be torn.
func flippedBit(data []byte, at, end int, r *walpb.Record, sum uint32) bool {
	difference := r.GetCrc() ^ crc32.Update(sum, castagnoli, r.Data)
	var changes [8]uint32 // by each bit of byte i
	for bit := range changes {
		changes[bit] = castagnoli[1<<bit]
	}
	written, searched := false, 0
	for i := end - 1; i >= end-len(r.Data) && searched < maxSearched; i-- {
		if i == end-1 || i%walSector == walSector-1 {
			written = !unwritten(data, at, i)
		}
		for bit, change := range changes {
			if written && change == difference {
				return true
			}
			changes[bit] = castagnoli[byte(change)] ^ change>>8
		}
		if written {
			searched++
		}
	}
	return false
}

// syncedAfter reports whether data, which begins with an invalid record of skip bytes, has
// records that were written after a sync. Then the invalid record was durable. Its inside
// is not searched: a value may look like records.
func syncedAfter(data []byte, skip int) bool {
	for at, used := 0, len(bytes.TrimRight(data, "\x00")); at < used; {
		size, synced := readRecords(data[at:])
		if synced {
			return true
		}
		at = max(at+max(size, walAlignment), skip)
	}
	return false
}

// readRecords reads records as long as their checksums follow from each other. It returns
// their size, and whether the WAL was synced before the last one. The first record may be
// damaged, except for its checksum, which the next one confirms.
//
// wal.Save writes entries and at most one state, and syncs if there are entries.
// wal.SaveSnapshot always syncs.
func readRecords(data []byte) (size int, synced bool) {
	var (
		previous *walpb.Record
		syncs    bool // the WAL was synced after previous
	)
	for at := 0; ; {
		r, length := recordAt(data[at:])
		if r == nil || previous != nil && !follows(r, previous.GetCrc()) {
			return size, synced
		}
		if at += length; previous != nil {
			size = at
		}
		afterEntry, mark := previous.GetType() == wal.EntryType, r.GetType() == wal.SnapshotType
		synced = synced || syncs || afterEntry && mark
		previous, syncs = r, mark || afterEntry && r.GetType() == wal.StateType
	}
}

// frameAt decodes the frame at the beginning of data. Its highest byte has the length of
// the padding, and a bit that says so.
func frameAt(data []byte) (length, padding uint64) {
	frame := binary.LittleEndian.Uint64(data)
	if frame>>63 == 1 {
		padding = frame >> 56 & 7
	}
	return frame & (1<<56 - 1), padding
}

// recordAt decodes the record at the beginning of data, and returns its size with frame and
// padding; nil if there is none.
func recordAt(data []byte) (*walpb.Record, int) {
	if len(data) < walFrame {
		return nil, 0
	}
	length, padding := frameAt(data)
	if length == 0 || length+padding > uint64(len(data)-walFrame) || (length+padding)%walAlignment != 0 {
		return nil, 0
	}
	r := &walpb.Record{}
	if err := proto.Unmarshal(data[walFrame:walFrame+length], r); err != nil {
		return nil, 0
	}
	return r, walFrame + int(length+padding)
}
