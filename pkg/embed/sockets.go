package embed

import (
	"context"
	"fmt"
	"io/fs"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/internal/net/listen"
	"github.com/keelson-io/keelson/internal/storage/layout"
)

const socketCheckInterval = 5 * time.Second

// socket is a listener on a unix socket, whose file can be created again. Without that file nobody
// can connect, although the open connections keep working.
type socket struct {
	path string

	mu      sync.Mutex
	current net.Listener // mu
	file    fs.FileInfo  // mu; nil if current has none
	closed  bool         // mu
}

func newSocket(path string, l net.Listener) *socket {
	s := &socket{path: path}
	s.adopt(l)
	return s
}

// adopt needs the lock.
func (s *socket) adopt(l net.Listener) {
	s.current = l
	s.file, _ = os.Lstat(s.path) // if it is already gone, the next check creates it
}

func (s *socket) listener() net.Listener {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.current
}

// Accept implements net.Listener.
func (s *socket) Accept() (net.Conn, error) {
	for {
		l := s.listener()
		if conn, err := l.Accept(); err == nil || s.listener() == l {
			return conn, err
		}
	}
}

// Addr implements net.Listener.
func (s *socket) Addr() net.Addr { return s.listener().Addr() }

// Close removes the file, unless it has become another process's.
func (s *socket) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	if !s.ownsFile() {
		keepFile(s.current)
	}
	return s.current.Close()
}

// ownsFile needs the lock.
func (s *socket) ownsFile() bool {
	now, err := os.Lstat(s.path)
	return err == nil && s.file != nil && os.SameFile(now, s.file)
}

// keepFile makes Close leave the path alone.
func keepFile(l net.Listener) {
	if unix, ok := l.(*net.UnixListener); ok {
		unix.SetUnlinkOnClose(false)
	}
}

// repair listens again if the file is gone or replaced, and reports whether it has.
func (s *socket) repair(listenAgain func() (net.Listener, error)) (bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || s.ownsFile() {
		return false, nil
	}
	l, err := listenAgain()
	if err != nil {
		return false, err
	}
	old := s.current
	s.adopt(l)
	keepFile(old)
	_ = old.Close() // nobody can reach it
	return true, nil
}

// keepSockets repairs the server's sockets until ctx ends.
func (s *Server) keepSockets(ctx context.Context) {
	for jobs.Sleep(ctx, socketCheckInterval) {
		s.checkSockets(ctx)
	}
}

// checkSockets makes the server unready while a socket cannot be created again. It does not stop
// the server, because the clients that are connected still work.
func (s *Server) checkSockets(ctx context.Context) {
	if dir := s.set.place.Directory(); dir != "" && layout.Lacks(dir, ".") {
		return // the server is about to stop, and a socket must not bring back an empty data directory
	}
	var lost string
	for _, b := range s.listeners {
		sock, ok := b.Listener.(*socket)
		if !ok {
			continue
		}
		repaired, err := sock.repair(func() (net.Listener, error) { return listen.Listen(ctx, b.url, s.set.socketOptions()) })
		if err != nil {
			lost = fmt.Sprintf("%s: %s", sock.path, err)
		} else if repaired {
			s.log.WithField("url", b.url.String()).Warn("the socket's file was removed or replaced, and has been created again")
		}
	}
	s.noteLost(lost)
	if changed := s.readiness.setLostSocket(lost); !changed {
		return
	}
	if err := s.socketError(); err != nil {
		s.log.Error(err.Error())
	}
	s.CheckHealth()
}

// socketError returns nil unless a socket is lost.
func (s *Server) socketError() error {
	if lost := s.readiness.lost(); lost != "" {
		return fmt.Errorf("the file of a unix socket is lost, and cannot be created again: %s. %s", lost, health.SocketAdvice)
	}
	return nil
}

func hasSocket(listeners []boundListener) bool {
	return slices.ContainsFunc(listeners, func(b boundListener) bool { return b.url.Network() == "unix" })
}
