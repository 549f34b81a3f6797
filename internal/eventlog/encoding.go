package eventlog

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math"
	"slices"
)

// The encoding of records and batches, for drivers that store or send them as
// bytes. Integers are varints (encoding/binary) unless a width is given.
//
//	header  format(1 byte) kind(1 byte) position main sub create version
//	        lease seconds member alarm valueLen valueCRC(4) headerCRC(4)
//	record  headerLen header keyLen key value
//	batch   format(1 byte)=1 id(16) base firstSeq count batchCRC(4) record…
//
// seconds is the Time of a put or delete, and the TTL of a lease's grant.
//
// CRCs are CRC-32 (Castagnoli), big-endian. headerCRC covers seq (8 bytes, big-endian),
// the header before it, and the key. So the key or header of another record is noticed.
// valueCRC covers the value, which can thus be read and verified separately. batchCRC
// covers the fields of the batch before it. The headers of every format end with
// headerCRC, so that a newer format can be told from damage.

// formatVersion is the first byte of every batch, and of the headers of most records. A
// reader refuses formats that it does not know. The headers of users and roles differ
// only in this byte, which is authFormat. So a keelson that does not know these kinds
// says that a newer one is needed, and does not take them for damage.
const (
	formatVersion = 1
	authFormat    = 2
)

func formatOf(kind Kind) byte {
	if kind.IsAuth() {
		return authFormat
	}
	return formatVersion
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func checksum(b []byte) uint32 { return crc32.Checksum(b, castagnoli) }

func headerCRC(seq int64, header, key []byte) uint32 {
	crc := ^uint32(0)
	for shift := 56; shift >= 0; shift -= 8 { // bytes for crc32.Update would be allocated on the heap
		crc = castagnoli[byte(crc)^byte(seq>>shift)] ^ crc>>8
	}
	crc = crc32.Update(^crc, castagnoli, header)
	return crc32.Update(crc, castagnoli, key)
}

// AppendHeader appends the encoding of r to dst, without Seq, Key and Value. Its
// checksums cover these three too.
func AppendHeader(dst []byte, r *Record) []byte {
	start := len(dst)
	dst = append(dst, formatOf(r.Kind), byte(r.Kind))
	for _, v := range [...]int64{
		int64(r.Position), r.Revision.Main, r.Revision.Sub, r.CreateRevision, r.Version, r.Lease, *r.seconds(),
	} {
		dst = binary.AppendVarint(dst, v)
	}
	dst = binary.AppendUvarint(dst, r.Member)
	dst = binary.AppendVarint(dst, int64(r.Alarm))
	dst = binary.AppendUvarint(dst, uint64(len(r.Value)))
	dst = binary.BigEndian.AppendUint32(dst, checksum(r.Value))
	return binary.BigEndian.AppendUint32(dst, headerCRC(r.Seq, dst[start:], r.Key))
}

// seconds is the field of r that the header has as seconds.
func (r *Record) seconds() *int64 {
	if r.Kind == KindPut || r.Kind == KindDelete {
		return &r.Time
	}
	return &r.TTL
}

// Header is the part of a decoded header by which the value can be verified when it is
// read.
type Header struct {
	valueLen uint64
	valueCRC uint32
}

// ValueBytes returns the length of the record's value.
func (h Header) ValueBytes() int { return int(h.valueLen) }

// VerifyValue returns ErrCorrupt if value is not the one that was written.
func (h Header) VerifyValue(value []byte) error {
	if uint64(len(value)) != h.valueLen {
		return fmt.Errorf("%w: value has %d bytes, %d were written", ErrCorrupt, len(value), h.valueLen)
	}
	if checksum(value) != h.valueCRC {
		return fmt.Errorf("%w: checksum of the value does not match", ErrCorrupt)
	}
	return nil
}

// DecodeHeader fills r from header. The caller has set Seq and Key, which the checksum
// covers too. The error is ErrCorrupt, or names an unknown format. r.Value is not
// changed.
func DecodeHeader(header []byte, r *Record) (Header, error) {
	if len(header) < 1+4 {
		return Header{}, fmt.Errorf("%w: header of record %d has %d bytes", ErrCorrupt, r.Seq, len(header))
	}
	covered, crc := header[:len(header)-4], binary.BigEndian.Uint32(header[len(header)-4:])
	if crc != headerCRC(r.Seq, covered, r.Key) {
		return Header{}, fmt.Errorf("%w: checksum of record %d does not match", ErrCorrupt, r.Seq)
	}
	d := decoder{buf: covered}
	version := d.byte()
	if version != formatVersion && version != authFormat {
		return Header{}, fmt.Errorf("record %d has format %d; this keelson reads formats up to %d: use a newer keelson", r.Seq, version, authFormat)
	}
	r.Kind = Kind(d.byte())
	r.Position = Position(d.varint())
	r.Revision.Main = d.varint()
	r.Revision.Sub = d.varint()
	r.CreateRevision = d.varint()
	r.Version = d.varint()
	r.Lease = d.varint()
	*r.seconds() = d.varint()
	r.Member = d.uvarint()
	alarm := d.varint()
	h := Header{valueLen: d.uvarint(), valueCRC: d.uint32()}
	switch {
	case d.err != nil || len(d.buf) != 0 || alarm < 0 || alarm > math.MaxInt32:
		return Header{}, fmt.Errorf("%w: header of record %d cannot be decoded", ErrCorrupt, r.Seq)
	case r.Kind < KindPut || r.Kind > newestKind || version != formatOf(r.Kind):
		return Header{}, fmt.Errorf("%w: record %d has the unknown kind %d", ErrCorrupt, r.Seq, r.Kind)
	}
	r.Alarm = int32(alarm)
	return h, nil
}

// EncodeBatchID encodes the id of the batch that begins with record seq, with a
// checksum over both. Drivers with a row for each record store it in the first row of a
// batch.
func EncodeBatchID(seq int64, id BatchID) []byte {
	out := binary.BigEndian.AppendUint64(append(make([]byte, 0, len(id)+8), id[:]...), uint64(seq))
	return binary.BigEndian.AppendUint32(out[:len(id)], checksum(out))
}

// AppendBatch appends the encoding of b to dst.
func AppendBatch(dst []byte, b *Batch) []byte {
	start, size := len(dst), 0
	for i := range b.Records {
		size += len(b.Records[i].Key) + len(b.Records[i].Value)
	}
	dst = append(slices.Grow(dst, size+48*(len(b.Records)+1)), formatVersion) // most headers are smaller
	dst = append(dst, b.ID[:]...)
	dst = binary.AppendVarint(dst, int64(b.Base))
	dst = binary.AppendVarint(dst, b.Records[0].Seq)
	dst = binary.AppendUvarint(dst, uint64(len(b.Records)))
	dst = binary.BigEndian.AppendUint32(dst, checksum(dst[start:]))
	var header []byte
	for i := range b.Records {
		dst, header = appendRecord(dst, header, &b.Records[i])
	}
	return dst
}

// AppendRecord appends to dst the encoding of all of r but Seq.
func AppendRecord(dst []byte, r *Record) []byte {
	dst, _ = appendRecord(dst, nil, r)
	return dst
}

// appendRecord is AppendRecord with memory for the header, which it returns.
func appendRecord(dst, header []byte, r *Record) (encoded, scratch []byte) {
	header = AppendHeader(header[:0], r)
	dst = binary.AppendUvarint(dst, uint64(len(header)))
	dst = append(dst, header...)
	dst = binary.AppendUvarint(dst, uint64(len(r.Key)))
	dst = append(dst, r.Key...)
	return append(dst, r.Value...), header
}

// DecodeRecord decodes what AppendRecord made of record seq, which src begins with, and
// returns what follows. Key and value alias src.
func DecodeRecord(seq int64, src []byte) (r Record, rest []byte, err error) {
	d := decoder{buf: src}
	r.Seq = seq
	err = d.record(&r)
	return r, d.buf, err
}

// record reads a record, whose Seq is set.
func (d *decoder) record(r *Record) error {
	header := d.bytes(d.uvarint())
	r.Key = d.bytes(d.uvarint())
	if d.err != nil {
		return fmt.Errorf("%w: the data ends within record %d", ErrCorrupt, r.Seq)
	}
	h, err := DecodeHeader(header, r)
	if err != nil {
		return err
	}
	value := d.bytes(h.valueLen)
	if d.err != nil {
		return fmt.Errorf("%w: the data ends within record %d", ErrCorrupt, r.Seq)
	}
	if err := h.VerifyValue(value); err != nil {
		return fmt.Errorf("record %d: %w", r.Seq, err)
	}
	if r.Kind == KindPut {
		r.Value = value
	}
	if len(r.Key) == 0 {
		r.Key = nil
	}
	return nil
}

// PeekBatchID returns the id of a batch that AppendBatch made. It verifies nothing else.
func PeekBatchID(src []byte) (BatchID, error) {
	var id BatchID
	if len(src) < 1+len(id) {
		return id, fmt.Errorf("%w: batch has %d bytes", ErrCorrupt, len(src))
	}
	if src[0] != formatVersion {
		return id, newerBatch(src[0])
	}
	copy(id[:], src[1:])
	return id, nil
}

func newerBatch(format byte) error {
	return fmt.Errorf("batch has format %d; this keelson reads formats up to %d: use a newer keelson", format, packedFormat)
}

// DecodeBatch decodes what AppendBatch or PackBatch has made. It verifies every checksum, and
// that the seqs and positions belong to the batch. Keys and values may alias src.
func DecodeBatch(src []byte) (*Batch, error) {
	src, err := UnpackBatch(src)
	if err != nil {
		return nil, err
	}
	d := decoder{buf: src}
	if version := d.byte(); version != formatVersion && d.err == nil {
		return nil, newerBatch(version)
	}
	b := &Batch{}
	copy(b.ID[:], d.bytes(uint64(len(b.ID))))
	b.Base = Position(d.varint())
	seq := d.varint()
	count := d.uvarint()
	fields := src[:len(src)-len(d.buf)]
	if crc := d.uint32(); d.err == nil && crc != checksum(fields) {
		return nil, fmt.Errorf("%w: checksum of the batch does not match", ErrCorrupt)
	}
	// A record takes more than 16 bytes. A count beyond that is wrong, and no memory must
	// be allocated for it.
	if d.err != nil || count == 0 || count > uint64(len(d.buf))/16 {
		return nil, fmt.Errorf("%w: batch cannot be decoded", ErrCorrupt)
	}
	b.Records = make([]Record, count)
	for i := range b.Records {
		r := &b.Records[i]
		r.Seq = seq + int64(i)
		if err := d.record(r); err != nil {
			return nil, err
		}
		if r.Position != b.Position() {
			return nil, fmt.Errorf("%w: record %d is of position %d in a batch of position %d", ErrCorrupt, r.Seq, r.Position, b.Position())
		}
	}
	if len(d.buf) != 0 {
		return nil, fmt.Errorf("%w: %d bytes after the batch", ErrCorrupt, len(d.buf))
	}
	return b, nil
}

// decoder reads from buf. When something does not fit, it sets err, and everything
// after that reads as zero.
type decoder struct {
	buf []byte
	err error
}

func (d *decoder) fail() { d.buf, d.err = nil, ErrCorrupt }

func (d *decoder) bytes(n uint64) []byte {
	if n > uint64(len(d.buf)) {
		d.fail()
		return nil
	}
	b := d.buf[:n:n]
	d.buf = d.buf[n:]
	return b
}

func (d *decoder) byte() byte {
	if b := d.bytes(1); len(b) == 1 {
		return b[0]
	}
	return 0
}

func (d *decoder) uint32() uint32 {
	if b := d.bytes(4); len(b) == 4 {
		return binary.BigEndian.Uint32(b)
	}
	return 0
}

func (d *decoder) varint() int64 {
	v := d.uvarint()
	return int64(v>>1) ^ -int64(v&1) // zigzag, as in binary.Varint
}

func (d *decoder) uvarint() uint64 {
	v, n := binary.Uvarint(d.buf)
	if n <= 0 {
		d.fail()
		return 0
	}
	d.buf = d.buf[n:]
	return v
}
