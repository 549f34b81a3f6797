package server

import (
	"slices"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/mem"

	"github.com/keelson-io/keelson/internal/store"
)

// A large answer to a range is encoded while it is sent. Its message consists of parts.
// Each part knows its pairs and its encoded length. gRPC asks for the bytes of a part
// when it sends that part, and frees them afterwards. So a list takes no memory except
// for the references to its keys and values. The bytes are still in the processor's
// cache when they are copied into frames.
//
//	header │ pairs 0…29 │ pairs 30…59 │ … │ more, count

const (
	// partBytes is the size of a part: two HTTP/2 frames. A single larger pair makes a
	// larger part.
	partBytes = 32 << 10

	// copiedPair is the average size up to which pairs are copied. Above it, a message that
	// refers to their values is cheaper.
	copiedPair = 4 << 10
)

// encodePairs encodes resp, which has no pairs itself, with pairs. It also returns the
// size.
func encodePairs(resp *pb.RangeResponse, pairs *store.Pairs) (data mem.BufferSlice, size int) {
	parts, size := splitPairs(pairs)
	if size/pairs.Len() > copiedPair {
		resp.Kvs = pairs.Messages()
		size = sizeRange(resp)
		return encode(resp, size), size
	}
	size += sizeRange(resp)
	if size <= copiedBytes {
		return copyPairs(resp, pairs, size), size
	}
	data = make(mem.BufferSlice, 0, len(parts)+3) // room for a releaseBuffer
	head := encoder{buf: make([]byte, 0, sizeOfHeader(resp.Header))}
	head.header(resp.Header)
	data = append(data, mem.SliceBuffer(head.buf))
	for _, part := range parts {
		data = append(data, part)
	}
	end := encoder{}
	end.rangeEnd(resp)
	return append(data, mem.SliceBuffer(end.buf)), size
}

// encodeChunk is encodePairs for the RangeStreamResponse that contains resp.
func encodeChunk(resp *pb.RangeResponse, pairs *store.Pairs) (data mem.BufferSlice, size int) {
	data, size = encodePairs(resp, pairs)
	head := encoder{}
	head.beginMessage(1, size)
	return slices.Insert(data, 0, mem.Buffer(mem.SliceBuffer(head.buf))), len(head.buf) + size
}

// copyPairs encodes resp with pairs into one buffer of the given size.
func copyPairs(resp *pb.RangeResponse, pairs *store.Pairs, size int) mem.BufferSlice {
	e, data := wholeEncoder(size)
	e.header(resp.Header)
	e.pairs(pairs, 0, pairs.Len())
	e.rangeEnd(resp)
	return data
}

// encodeGet returns resp with its single pair. A small answer is encoded at once, so that
// the next get can use the memory of a value that is not cached.
func encodeGet(resp *pb.RangeResponse, pairs *store.Pairs) any {
	var kv mvccpb.KeyValue
	pairs.Get(0, &kv)
	size := sizeRange(resp) + sizeNested(sizeKV(&kv))
	if size > copiedBytes {
		resp.Kvs = pairs.Messages()
		return resp
	}
	defer pairs.Release()
	return encodedMessage(copyPairs(resp, pairs, size))
}

// splitPairs divides pairs into parts, and returns these and their total size.
func splitPairs(pairs *store.Pairs) (parts []*pairsBuffer, size int) {
	var kv mvccpb.KeyValue
	var part *pairsBuffer
	for i := range pairs.Len() {
		pairs.Get(i, &kv)
		n := sizeNested(sizeKV(&kv))
		if part == nil || part.size+n > partBytes {
			part = &pairsBuffer{pairs: pairs, from: i}
			part.refs.Store(1)
			parts = append(parts, part)
		}
		part.to = i + 1
		part.size += n
		size += n
	}
	return parts, size
}

// pairs writes the pairs with numbers from ≤ i < to, as pairs of a RangeResponse.
func (e *encoder) pairs(pairs *store.Pairs, from, to int) {
	var kv mvccpb.KeyValue
	for i := from; i < to; i++ {
		pairs.Get(i, &kv)
		e.kv(2, &kv)
	}
}

// pairsBuffer is a part of a message.
type pairsBuffer struct {
	mem.SliceBuffer // nil; only there because it implements gRPC's unexported methods
	pairs           *store.Pairs
	from, to        int
	size            int
	refs            atomic.Int32
	buf             *[]byte // nil until gRPC asks for the bytes
}

// Len implements mem.Buffer.
func (b *pairsBuffer) Len() int { return b.size }

// ReadOnlyData implements mem.Buffer. gRPC calls it only from the goroutine that sends.
func (b *pairsBuffer) ReadOnlyData() []byte {
	if b.buf == nil {
		if b.size <= partBytes {
			b.buf = partBuffers.Get(partBytes)
		} else {
			b.buf = &[]byte{}
			*b.buf = make([]byte, 0, b.size)
		}
		e := encoder{buf: (*b.buf)[:0]}
		e.pairs(b.pairs, b.from, b.to)
		*b.buf = e.buf
	}
	return *b.buf
}

// Slice implements mem.Buffer.
func (b *pairsBuffer) Slice(start, end int) mem.Buffer {
	return mem.SliceBuffer(slices.Clone(b.ReadOnlyData()[start:end]))
}

// Ref implements mem.Buffer.
func (b *pairsBuffer) Ref() { b.refs.Add(1) }

// Free implements mem.Buffer.
func (b *pairsBuffer) Free() {
	if b.refs.Add(-1) > 0 {
		return
	}
	if b.buf != nil && b.size <= partBytes {
		partBuffers.Put(b.buf)
	}
	b.buf, b.pairs = nil, nil
}
