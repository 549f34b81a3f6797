package remote

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"time"

	"github.com/keelson-io/keelson/internal/cluster/jointoken"
	"github.com/keelson-io/keelson/internal/net/dialing"
)

var errPeerPort = errors.New("cannot be reached: this is the peer port of a cluster node: use one of the node's --listen-client-urls")

// peerPortTimeout limits how long the diagnosis may delay an error.
const peerPortTimeout = 5 * time.Second

// onlyPeerPorts reports whether every endpoint shows a certificate from a cluster's token. No TLS
// flag gets a client in there.
func (c Config) onlyPeerPorts(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, peerPortTimeout)
	defer cancel()
	// With no roots, each handshake fails and its error has the certificates.
	config := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "localhost", MinVersion: tls.VersionTLS12}
	for _, endpoint := range c.Endpoints {
		conn, err := dialing.Connect(ctx, c.Host, endpoint)
		if err != nil {
			return false
		}
		err = tls.Client(conn, config).HandshakeContext(ctx)
		_ = conn.Close() // no request was sent
		if refused, ok := errors.AsType[*tls.CertificateVerificationError](err); !ok || !jointoken.Resembles(refused.UnverifiedCertificates) {
			return false
		}
	}
	return len(c.Endpoints) > 0
}
