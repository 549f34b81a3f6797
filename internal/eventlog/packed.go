package eventlog

import (
	"encoding/binary"
	"fmt"
	"sync"

	"github.com/klauspost/compress/s2"
)

// A packed batch is an encoded one, compressed:
//
//	format(1 byte)=2 batch, as a Snappy block checksum(4)
//
// The checksum covers the bytes before it.
const (
	packedFormat = 2

	// minPacked is a page: the disk writes as much for a smaller batch.
	minPacked = 4 << 10
)

// PackBatch compresses what AppendBatch has made. It returns encoded itself if that saves less than an eighth.
func PackBatch(encoded []byte) []byte {
	if len(encoded) < minPacked || s2.MaxEncodedLen(len(encoded)) < 0 {
		return encoded
	}
	buffer := packBuffers.Get().(*[]byte) //nolint:forcetypeassert // the pool has nothing else
	defer packBuffers.Put(buffer)
	*buffer = s2.EncodeSnappy((*buffer)[:cap(*buffer)], encoded)
	if len(*buffer) > len(encoded)/8*7 {
		return encoded
	}
	packed := append(append(make([]byte, 0, 1+len(*buffer)+4), packedFormat), *buffer...)
	return binary.BigEndian.AppendUint32(packed, checksum(packed))
}

var packBuffers = sync.Pool{New: func() any { return new([]byte) }}

func isPacked(src []byte) bool { return len(src) > 0 && src[0] == packedFormat }

// UnpackBatch is the reverse of PackBatch.
func UnpackBatch(src []byte) ([]byte, error) {
	if !isPacked(src) {
		return src, nil
	}
	end := len(src) - 4
	if end < 1 || binary.BigEndian.Uint32(src[end:]) != checksum(src[:end]) {
		return nil, fmt.Errorf("%w: checksum of the packed batch does not match", ErrCorrupt)
	}
	encoded, err := s2.Decode(nil, src[1:end])
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	return encoded, nil
}

// UnpackedLen returns the length of the result of UnpackBatch. It verifies nothing.
func UnpackedLen(src []byte) int {
	if !isPacked(src) {
		return len(src)
	}
	n, _ := s2.DecodedLen(src[1:]) // UnpackBatch reports damage
	return n
}
