package server

import (
	"net"
	"sync"

	"github.com/keelson-io/keelson/pkg/watch"
)

// connectionBytes is the memory that a connection with TLS takes while no request is
// in flight.
const connectionBytes = 56 << 10

// admitConnection counts a connection whose certificate names user, until it is closed.
// It refuses one for which the user has no memory left. A connection whose user is
// known only by the token of its requests does not count.
func (s *Server) admitConnection(conn net.Conn, user string) (net.Conn, error) {
	if user == "" || !s.authn.ClientCertAuth || !s.authEnabled() {
		return conn, nil
	}
	open := s.cfg.Open
	if !open.TryTake(user, connectionBytes) {
		err := watch.NoMemory(user, open.Users()[user])
		if s.userMemoryLog.Due(user) {
			s.log.WithField("user", user).WithField("remote-addr", conn.RemoteAddr().String()).WithError(err).Warn("refused a connection")
		}
		return nil, err
	}
	return &countedConn{conn, sync.OnceFunc(func() { open.Free(user, connectionBytes) })}, nil
}

// countedConn is a connection that counts until it is closed.
type countedConn struct {
	net.Conn
	free func()
}

// Close implements net.Conn.
func (c *countedConn) Close() error {
	defer c.free()
	return c.Conn.Close()
}
