// Package segment is the compressed form of records that the retained history and continuous
// backups share:
//
//	format(1 byte)=1 records, compressed by zstd checksum(4)
//
// The checksum is CRC-32 (Castagnoli), big-endian, over the bytes before it. A record is its seq
// as a varint, and the rest as eventlog.AppendRecord encodes it.
package segment

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"

	"github.com/keelson-io/keelson/internal/eventlog"
)

const (
	format = 1
	// scratchFormat has Snappy in place of zstd. It never outlives its process.
	scratchFormat = 0xff
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Append appends the encoding of r to a payload.
func Append(payload []byte, r *eventlog.Record) []byte {
	return eventlog.AppendRecord(binary.AppendVarint(payload, r.Seq), r)
}

// Next decodes the first record of a payload. Its key and value alias the payload.
func Next(payload []byte) (r eventlog.Record, rest []byte, err error) {
	seq, n := binary.Varint(payload)
	return eventlog.DecodeRecord(seq, payload[max(n, 0):])
}

// Seal makes a segment of a payload.
func Seal(payload []byte) []byte { return new(Encoder).Seal(payload) }

// Encoder makes segments, and reuses its memory. The zero value works, for one goroutine.
//
// With a concurrency of 1, zstd starts no goroutines and need not be closed. It does use channels,
// so a global pool would share them between the bubbles of testing/synctest.
type Encoder struct {
	// Scratch is for segments that are never stored. They are larger, and take a quarter of the time.
	Scratch bool

	zstd   *zstd.Encoder
	window int
	data   []byte
}

// Seal makes a segment of a payload. It is valid until the next call.
func (e *Encoder) Seal(payload []byte) []byte {
	if e.Scratch {
		e.data = slices.Grow(append(Reuse(e.data), scratchFormat), s2.MaxEncodedLen(len(payload)))
		e.data = e.data[:1+len(s2.EncodeSnappy(e.data[1:cap(e.data)], payload))]
		return e.withChecksum()
	}
	window := smallWindow
	if len(payload) > window {
		window = largeWindow
	}
	if e.window < window {
		e.zstd, e.window = newZstd(window), window
	}
	e.data = e.zstd.EncodeAll(payload, append(Reuse(e.data), format))
	return e.withChecksum()
}

func (e *Encoder) withChecksum() []byte {
	e.data = binary.BigEndian.AppendUint32(e.data, crc32.Checksum(e.data, castagnoli))
	return e.data
}

// An encoder allocates its whole window, however small the payload.
const (
	smallWindow = 128 << 10
	largeWindow = 1 << 20
)

func newZstd(window int) *zstd.Encoder {
	e, _ := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1),
		zstd.WithWindowSize(window), zstd.WithLowerEncoderMem(true), zstd.WithEncoderCRC(false)) // the options are valid
	return e
}

// Stream makes segments without holding their payloads. The zero value works, for one goroutine.
type Stream struct {
	zstd *zstd.Encoder
	data appender
	size int
}

// appender grows in smaller steps than a bytes.Buffer.
type appender []byte

func (a *appender) Write(p []byte) (int, error) {
	*a = append(*a, p...)
	return len(p), nil
}

// Add extends the payload.
func (s *Stream) Add(part []byte) {
	if len(part) == 0 {
		return
	}
	if s.zstd == nil {
		s.zstd = newZstd(largeWindow)
	}
	if s.size == 0 {
		s.data = append(s.data[:0], format)
		s.zstd.Reset(&s.data)
	}
	s.size += len(part)
	_, _ = s.zstd.Write(part) // an appender never fails
}

// Len returns the size of the payload.
func (s *Stream) Len() int { return s.size }

// Seal ends a payload that is not empty. The segment is valid until the next Add.
func (s *Stream) Seal() []byte {
	_ = s.zstd.Close() // an appender never fails
	s.data, s.size = binary.BigEndian.AppendUint32(s.data, crc32.Checksum(s.data, castagnoli)), 0
	return s.data
}

// Reuse empties a buffer. It drops one that was mostly unused, so that a burst does not pin memory.
func Reuse(buffer []byte) []byte {
	if len(buffer) < cap(buffer)/64 {
		return nil
	}
	return buffer[:0]
}

// Decoder is the reverse of Encoder.
type Decoder struct{ zstd *zstd.Decoder }

// Unseal returns the payload of a segment, in the memory of buffer if it fits. Damage is eventlog.ErrCorrupt.
func (d *Decoder) Unseal(data, buffer []byte) ([]byte, error) {
	end := len(data) - 4
	if end < 1 || binary.BigEndian.Uint32(data[end:]) != crc32.Checksum(data[:end], castagnoli) {
		return nil, fmt.Errorf("%w: the checksum does not match", eventlog.ErrCorrupt)
	}
	var payload []byte
	var err error
	switch data[0] {
	case format:
		if d.zstd == nil {
			d.zstd, _ = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true),
				zstd.WithDecoderMaxMemory(2<<30)) // the options are valid
		}
		payload, err = d.zstd.DecodeAll(data[1:end], buffer[:0])
	case scratchFormat:
		payload, err = s2.Decode(buffer[:cap(buffer)], data[1:end])
	default:
		return nil, fmt.Errorf("it has format %d, and this keelson reads format %d: use a newer keelson", data[0], format)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", eventlog.ErrCorrupt, err)
	}
	return payload, nil
}
