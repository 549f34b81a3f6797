package server

import (
	"context"
	"net"
	"sync/atomic"

	"google.golang.org/grpc/peer"
)

// gRPC does not free the queued responses of a closed connection, and a request's context
// ends before its response is sent. So the end of the connection reaches its requests
// through the local address. A stats.Handler would do too, but slows down every request.

// signalingConn is a connection whose local address is a connAddr.
type signalingConn struct {
	net.Conn
	local  net.Addr
	cancel context.CancelFunc
}

// connAddr is the local address of a connection.
type connAddr struct {
	net.Addr
	afterClose func(f func()) (stop func() bool)
	close      func()
	isClosed   func() bool
	unread     atomic.Int64 // bytes: see watchUnread
}

func signalClose(conn net.Conn) net.Conn {
	open, cancel := context.WithCancel(context.Background())
	afterClose := func(f func()) func() bool { return context.AfterFunc(open, f) }
	addr := &connAddr{Addr: conn.LocalAddr(), afterClose: afterClose, close: func() { _ = conn.Close() }} // gRPC notices, and calls Close
	addr.isClosed = func() bool { return open.Err() != nil }
	return &signalingConn{conn, addr, cancel}
}

// LocalAddr implements net.Conn.
func (c *signalingConn) LocalAddr() net.Addr { return c.local }

// Close implements net.Conn.
func (c *signalingConn) Close() error {
	defer c.cancel()
	return c.Conn.Close()
}

// connOf returns the connection of the request in ctx, or nil if it has none.
func connOf(ctx context.Context) *connAddr {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return nil
	}
	addr, _ := p.LocalAddr.(*connAddr)
	return addr
}

// afterClose is context.AfterFunc for the connection of the request in ctx.
func afterClose(ctx context.Context, f func()) (stop func() bool) {
	if conn := connOf(ctx); conn != nil {
		return conn.afterClose(f)
	}
	return func() bool { return false }
}
