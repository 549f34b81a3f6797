package server

import (
	"net"

	"google.golang.org/grpc/mem"
)

// pooledConn borrows gRPC's read buffer of 32 KiB only while it has data. kube-apiserver keeps
// a connection for each resource, and most are idle. gRPC itself does this only for bare sockets.
type pooledConn struct {
	net.Conn
	small []byte // receives the next data unless busy; both belong to the reader
	busy  bool   // the last read would have filled small
}

// smallReadBytes holds most requests, so that they still take one system call.
const smallReadBytes = 4 << 10

func poolReads(conn net.Conn) net.Conn {
	return &pooledConn{Conn: conn, small: make([]byte, smallReadBytes)}
}

// ReadOnReady is what gRPC calls in place of Read. It returns n bytes in a buffer from pool.
func (c *pooledConn) ReadOnReady(size int, pool mem.BufferPool) (buf *[]byte, n int, err error) {
	if c.busy {
		buf = pool.Get(size)
		n, err = c.Read(*buf)
	} else {
		n, err = c.Read(c.small[:min(size, smallReadBytes)])
		buf = pool.Get(size)
		copy(*buf, c.small[:n])
	}
	c.busy = n >= smallReadBytes
	return buf, n, err
}
