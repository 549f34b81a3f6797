package listen

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"time"
)

// trackClient remembers the verified certificate of a connection until it closes.
func (c *Certs) trackClient(conn net.Conn, state tls.ConnectionState) {
	if counted, ok := conn.(*countedConn); ok && len(state.VerifiedChains) > 0 {
		c.clients.Store(counted, state.PeerCertificates[0])
		counted.onClose = func() { c.clients.Delete(counted) }
	}
}

// ExpiringClient returns the certificate of a connected client that expires first, or nil if none
// expires soon. The connection outlives it, so the client fails only when it next connects.
func (c *Certs) ExpiringClient() (first *x509.Certificate) {
	now := time.Now()
	for _, value := range c.clients.Range {
		e := expiry{Certificate: value.(*x509.Certificate)}
		if e.due(now) > 0 && (first == nil || e.NotAfter.Before(first.NotAfter)) {
			first = e.Certificate
		}
	}
	return first
}
