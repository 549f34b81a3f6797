package server

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"testing"

	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/test/bufconn"
)

// scriptedConn delivers pieces of data, and records the buffer size of each read.
type scriptedConn struct {
	net.Conn
	pieces [][]byte
	sizes  []int
}

func (c *scriptedConn) Read(p []byte) (int, error) {
	c.sizes = append(c.sizes, len(p))
	if len(c.pieces) == 0 {
		return 0, io.EOF
	}
	n := copy(p, c.pieces[0])
	if c.pieces[0] = c.pieces[0][n:]; len(c.pieces[0]) == 0 {
		c.pieces = c.pieces[1:]
	}
	return n, nil
}

func TestReadBufferFollowsTraffic(t *testing.T) {
	const small, large = smallReadBytes, 32 << 10
	sent := make([]byte, 100+small+large+100)
	_, _ = rand.Read(sent)
	script := &scriptedConn{pieces: [][]byte{sent[:100], sent[100:]}}
	conn := poolReads(script).(*pooledConn)
	var received []byte
	for {
		buf, n, err := conn.ReadOnReady(large, mem.NopBufferPool{})
		if received = append(received, (*buf)[:n]...); errors.Is(err, io.EOF) {
			break
		}
	}
	if !bytes.Equal(received, sent) {
		t.Error("the received data differs from the sent data")
	}
	if want := []int{small, small, large, large, small}; !slices.Equal(script.sizes, want) {
		t.Errorf("reads of %v bytes, want %v", script.sizes, want)
	}
}

// onceListener accepts one connection, and fails after it has been closed.
type onceListener struct {
	net.Listener
	conn   net.Conn
	closed *sync.WaitGroup
}

func (l *onceListener) Accept() (conn net.Conn, err error) {
	if conn, l.conn = l.conn, nil; conn == nil {
		l.closed.Wait()
		return nil, net.ErrClosed
	}
	return conn, nil
}

// TestGRPCBorrowsReadBuffer fails if a new gRPC no longer looks for ReadOnReady.
func TestGRPCBorrowsReadBuffer(t *testing.T) {
	near, far := net.Pipe()
	var closed sync.WaitGroup
	closed.Go(func() { _, _ = io.Copy(io.Discard, far) })
	script := &scriptedConn{Conn: near, pieces: [][]byte{[]byte(http2.ClientPreface)}}
	server := grpc.NewServer(grpc.Creds(tlsPassthrough{}))
	_ = server.Serve(&onceListener{bufconn.Listen(1), script, &closed})
	server.Stop()
	if largest := slices.Max(script.sizes); largest != smallReadBytes {
		t.Errorf("an idle connection waits with a buffer of %d bytes, want %d", largest, smallReadBytes)
	}
}
