package listen

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"maps"
	"net"
	"slices"
	"time"
)

// trackClient remembers the verified certificate of a connection until it closes.
func (c *Certs) trackClient(conn net.Conn, state tls.ConnectionState) {
	if counted, ok := conn.(*countedConn); ok && len(state.VerifiedChains) > 0 {
		c.clients.Store(counted, state.PeerCertificates)
		counted.onClose = func() { c.clients.Delete(counted) }
	}
}

// ExpiringClient returns the certificate of a connected client that expires first, or nil if none
// expires soon. The connection outlives it, so the client fails only when it next connects.
func (c *Certs) ExpiringClient() (first *x509.Certificate) {
	now := time.Now()
	for _, value := range c.clients.Range {
		e := expiry{Certificate: value.([]*x509.Certificate)[0]}
		if e.due(now) > 0 && (first == nil || e.NotAfter.Before(first.NotAfter)) {
			first = e.Certificate
		}
	}
	return first
}

// RefusedClient returns the certificate of a connected client that the current CAs or revocation
// list would refuse, and the reason. It leaves expired certificates to ExpiringClient.
func (c *Certs) RefusedClient() (*x509.Certificate, error) {
	config := c.newest()
	chains := make(map[string][]*x509.Certificate) // kube-apiserver has a connection for each resource
	for _, value := range c.clients.Range {
		if chain := value.([]*x509.Certificate); time.Now().Before(chain[0].NotAfter) {
			chains[string(chain[0].Signature)] = chain
		}
	}
	for _, signature := range slices.Sorted(maps.Keys(chains)) {
		chain := chains[signature]
		verified, err := chain[0].Verify(x509.VerifyOptions{
			Roots: config.ClientCAs, Intermediates: certPool(chain[1:]), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
		})
		if errors.As(err, new(x509.UnknownAuthorityError)) {
			err = errors.New("no trusted CA has signed its certificate")
		}
		if err == nil {
			err = config.VerifyConnection(tls.ConnectionState{PeerCertificates: chain, VerifiedChains: verified})
		}
		if err != nil {
			return chain[0], err
		}
	}
	return nil, nil
}
