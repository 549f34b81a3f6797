package raftpeer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"syscall"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/keelson-io/keelson/internal/net/listen"
)

// errSilent: the peer closed a plaintext connection without sending a byte. Either it accepts
// only TLS, or it was shutting down.
var errSilent = errors.New("it closes connections without an answer: if it accepts only TLS, its URL must begin with https:// on both sides")

// recordingCreds are credentials that record why the last handshake failed. gRPC reduces all
// failures to one string, and retries.
type recordingCreds struct {
	credentials.TransportCredentials
	plain   bool
	problem *atomic.Pointer[error] // an ErrHandshake or errSilent; otherwise nil
}

// recording wraps creds, or plaintext credentials if creds is nil.
func recording(creds credentials.TransportCredentials) *recordingCreds {
	h := &recordingCreds{TransportCredentials: creds, plain: creds == nil, problem: new(atomic.Pointer[error])}
	if h.plain {
		h.TransportCredentials = insecure.NewCredentials()
	}
	return h
}

// failed returns the error of the last handshake, or nil.
func (h *recordingCreds) failed() error {
	if err := h.problem.Load(); err != nil {
		return *err
	}
	return nil
}

// record stores the result of a handshake with address.
func (h *recordingCreds) record(address net.Addr, err error) {
	if !errors.Is(err, listen.ErrHandshake) && !errors.Is(err, errSilent) {
		h.problem.Store(nil)
		return
	}
	err = fmt.Errorf("%s: %w", address, err)
	h.problem.Store(&err)
}

// ClientHandshake implements credentials.TransportCredentials.
func (h *recordingCreds) ClientHandshake(ctx context.Context, authority string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, info, err := h.TransportCredentials.ClientHandshake(ctx, authority, raw)
	if err == nil && h.plain {
		return &plainConn{Conn: conn, record: h.record}, info, nil
	}
	h.record(raw.RemoteAddr(), err)
	return conn, info, err
}

// Clone implements credentials.TransportCredentials.
func (h *recordingCreds) Clone() credentials.TransportCredentials {
	return &recordingCreds{TransportCredentials: h.TransportCredentials.Clone(), plain: h.plain, problem: h.problem}
}

// plainConn records whether the peer ever sends anything.
type plainConn struct {
	net.Conn
	record   func(net.Addr, error)
	answered atomic.Bool
}

// Read implements net.Conn.
func (c *plainConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 && !c.answered.Swap(true) {
		c.record(c.RemoteAddr(), nil)
	}
	c.checkSilent(err)
	return n, err
}

// Write implements net.Conn.
func (c *plainConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	c.checkSilent(err)
	return n, err
}

func (c *plainConn) checkSilent(err error) {
	if !c.answered.Load() && (errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)) {
		c.record(c.RemoteAddr(), errSilent)
	}
}
