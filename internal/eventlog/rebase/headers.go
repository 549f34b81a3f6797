package rebase

import (
	"encoding/binary"
	"hash/crc32"
	"slices"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// Headers has the parts from which SQL, which has neither varints nor CRC-32, assembles the headers
// of a moved batch. After b missed batches with r records, record i has the header
//
//	Kinds[i]  Positions[b]  Revisions[r+i]  0  (Revisions[r+i] if Creates[i])  Rests[i]  checksum
//
// and its checksum is Sums[i][r] ^ Sums[i][Shifts+b]. A CRC is linear, so the two shifts need not be
// combined as long as the header keeps its length. Tables are plain bytes, which are much cheaper
// to send than arrays. Checksums have four each.
type Headers struct {
	Shifts               int // r is less than this
	Positions, Revisions Varints
	IDSums               []byte // by r: the checksum of eventlog.EncodeBatchID
	Kinds, Rests, Sums   [][]byte
	Creates              []bool
}

// Varints are consecutive numbers of the same width.
type Varints struct {
	Table []byte
	Width int
}

// varints encodes up to n numbers from first on.
func varints(first int64, n int) Varints {
	table := binary.AppendVarint(make([]byte, 0, 4*n), first)
	width := len(table)
	for i := 1; i < n; i++ {
		table = binary.AppendVarint(table, first+int64(i))
		if len(table) != (i+1)*width {
			return Varints{table[:i*width], width}
		}
	}
	return Varints{table, width}
}

func (v Varints) len() int        { return len(v.Table) / v.Width }
func (v Varints) at(i int) []byte { return v.Table[i*v.Width:][:v.Width] }

// The lengths of a header's format and kind, of a checksum, and of the seq that it covers.
const kindBytes, sumBytes, seqBytes = 2, 4, 8

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// NewHeaders returns the headers of b, whose rows are given. It returns nil in the rare case that
// the revisions of b are varints of different widths.
func NewHeaders(b *eventlog.Batch, rows []eventlog.Row) *Headers {
	first, n := &b.Records[0], len(b.Records)
	missed := 48 + 4*n // other servers tend to have batches of the same size
	h := &Headers{Positions: varints(int64(b.Position()), MaxPositions), Revisions: varints(first.Revision.Main, missed+n)}
	if h.Shifts = h.Revisions.len() - n + 1; h.Shifts <= 0 {
		return nil
	}
	for r := range h.Shifts {
		h.IDSums = append(h.IDSums, eventlog.EncodeBatchID(first.Seq+int64(r), b.ID)[len(b.ID):]...)
	}
	for i := range rows {
		h.add(i, &rows[i], creates(&b.Records[i]))
	}
	return h
}

// add adds the parts of record i.
func (h *Headers) add(i int, row *eventlog.Row, creates bool) {
	revisionAt := kindBytes + h.Positions.Width
	createAt := revisionAt + h.Revisions.Width + 1
	restAt, sumAt := createAt, len(row.Header)-sumBytes
	if creates {
		restAt += h.Revisions.Width
	}
	covered := slices.Concat(make([]byte, seqBytes), row.Header[:sumAt], row.Key)
	header, sums := covered[seqBytes:], make([]byte, 0, sumBytes*(h.Shifts+MaxPositions))
	var sum uint32
	for r := range h.Shifts {
		binary.BigEndian.PutUint64(covered, uint64(row.Seq)+uint64(r))
		copy(header[revisionAt:], h.Revisions.at(r+i))
		copy(header[createAt:restAt], h.Revisions.at(r+i))
		sum = crc32.Checksum(covered, castagnoli)
		sums = binary.BigEndian.AppendUint32(sums, sum)
	}
	for b := range h.Positions.len() {
		copy(header[kindBytes:], h.Positions.at(b))
		sums = binary.BigEndian.AppendUint32(sums, sum^crc32.Checksum(covered, castagnoli))
	}
	h.Kinds = append(h.Kinds, row.Header[:kindBytes])
	h.Rests = append(h.Rests, row.Header[restAt:sumAt])
	h.Sums = append(h.Sums, sums)
	h.Creates = append(h.Creates, creates)
}

// TimeMark returns bytes that the header of each put and delete of that second contains: the
// time, and no member or alarm.
func TimeMark(seconds int64) []byte { return append(binary.AppendVarint(nil, seconds), 0, 0) }
