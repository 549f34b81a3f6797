package server

import "sync"

// bufferStep is the granularity of pooled buffer sizes.
const bufferStep = 2 << 10

var (
	wholeBuffers [copiedBytes / bufferStep]bufferPool // for wholeEncoder, by size
	partBuffers  bufferPool                           // for the parts of a list
	blobBuffers  bufferPool                           // for the parts of a snapshot
)

// bufferPool is a mem.BufferPool for one size class, a multiple of bufferStep. Unlike
// gRPC's own pool, which zeroes 16 KiB for a 5 KiB message, it does not clear its buffers.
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
