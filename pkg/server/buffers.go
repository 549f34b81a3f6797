package server

import "sync"

// bufferStep is the unit of the sizes of pooled buffers.
const bufferStep = 2 << 10

var (
	wholeBuffers [copiedBytes / bufferStep]bufferPool // for wholeEncoder, by size
	partBuffers  bufferPool                           // for the parts of a list
	blobs        bufferPool                           // for the parts of a snapshot
)

// bufferPool is a mem.BufferPool for sizes that round up to the same multiple of
// bufferStep. It does not clear its buffers. gRPC's own pool does: 16 KiB for a message
// of 5.
type bufferPool struct{ free sync.Pool }

// Get implements mem.BufferPool.
func (p *bufferPool) Get(size int) *[]byte {
	buf, ok := p.free.Get().(*[]byte)
	if !ok {
		buf = new(make([]byte, (size+bufferStep-1)/bufferStep*bufferStep))
	}
	*buf = (*buf)[:size]
	return buf
}

// Put implements mem.BufferPool.
func (p *bufferPool) Put(buf *[]byte) { p.free.Put(buf) }
