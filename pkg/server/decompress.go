package server

import (
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"sync"

	// With this import, the responses to compressed requests are compressed too.
	grpcgzip "google.golang.org/grpc/encoding/gzip"
)

const (
	// maxDecompressions limits concurrent decompressions of requests larger than
	// smallRequestBytes.
	maxDecompressions = 4
	smallRequestBytes = 16 << 10
)

// decompressor limits how many large requests are decompressed at once. gRPC's own has no
// limit, and 2 KiB of gzip can expand to the largest request, so a client could exhaust
// memory before any request is rejected.
type decompressor struct {
	readers sync.Pool // of *gzip.Reader
	scratch sync.Pool // of *[]byte, one byte larger than the largest request
	slots   chan struct{}
}

func newDecompressor(limit int) *decompressor {
	return &decompressor{
		readers: sync.Pool{New: func() any { return new(gzip.Reader) }},
		scratch: sync.Pool{New: func() any { buf := make([]byte, limit+1); return &buf }},
		slots:   make(chan struct{}, maxDecompressions),
	}
}

// Type implements grpc.Decompressor.
func (u *decompressor) Type() string { return grpcgzip.Name }

// Do implements grpc.Decompressor.
func (u *decompressor) Do(r io.Reader) ([]byte, error) {
	z := u.readers.Get().(*gzip.Reader)
	defer u.readers.Put(z)
	if err := z.Reset(r); err != nil {
		return nil, err
	}
	start := make([]byte, smallRequestBytes)
	n, err := readFull(z, start)
	if err != nil || n < len(start) {
		return start[:n], err
	}
	u.slots <- struct{}{}
	defer func() { <-u.slots }()
	buf := u.scratch.Get().(*[]byte)
	defer u.scratch.Put(buf)
	copy(*buf, start)
	rest, err := readFull(z, (*buf)[n:])
	if n += rest; n == len(*buf) {
		return *buf, err // gRPC refuses it because of its length, and does not read it
	}
	return bytes.Clone((*buf)[:n]), err
}

// readFull reads until buf is full or r is at EOF. io.ReadFull would not do: it returns the
// same error for a short message and for a truncated one.
func readFull(r io.Reader, buf []byte) (n int, err error) {
	for n < len(buf) && err == nil {
		var more int
		more, err = r.Read(buf[n:])
		n += more
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return n, err
}
