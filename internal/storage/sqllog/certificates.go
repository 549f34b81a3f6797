package sqllog

import (
	"crypto/tls"
	"crypto/x509"
	"slices"
	"sync"
	"time"

	"github.com/keelson-io/keelson/internal/storage/driver"
)

// Certificates records when the certificates of each host's latest handshake expire. A provider's
// bundle has many CAs, some of them expired, so only the verified chain counts. The zero value is ready for use.
type Certificates struct {
	mu     sync.Mutex
	byHost map[string]map[string]time.Time // mu; then by use
	at     time.Time                       // mu; of the latest handshake
}

// Observe returns a copy of config that records its handshakes. config may be nil.
func (c *Certificates) Observe(host string, config *tls.Config) *tls.Config {
	if config == nil {
		return nil
	}
	observed := config.Clone()
	observed.VerifyConnection = func(state tls.ConnectionState) error {
		if config.VerifyConnection != nil {
			if err := config.VerifyConnection(state); err != nil {
				return err
			}
		}
		found := expiries(config, state.PeerCertificates)
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.byHost == nil {
			c.byHost = make(map[string]map[string]time.Time)
		}
		c.byHost[host], c.at = found, time.Now()
		return nil
	}
	return observed
}

// Expiry returns the first expiry on any host, by use.
func (c *Certificates) Expiry() map[string]time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	first := make(map[string]time.Time)
	for _, found := range c.byHost {
		for use, at := range found {
			keepFirst(first, use, at)
		}
	}
	return first
}

// handshakeTerm is how long a handshake shows which certificates are in use.
const handshakeTerm = 10 * time.Second

// stale reports whether logins depend on certificates that may have been replaced since.
func (c *Certificates) stale() bool {
	used := len(c.Expiry()) > 0
	c.mu.Lock()
	defer c.mu.Unlock()
	return used && time.Since(c.at) > handshakeTerm
}

// expiries returns when a handshake in which the server has shown these certificates starts to fail.
func expiries(config *tls.Config, shown []*x509.Certificate) map[string]time.Time {
	found := make(map[string]time.Time)
	for _, own := range config.Certificates {
		for _, der := range own.Certificate {
			if cert, err := x509.ParseCertificate(der); err == nil {
				keepFirst(found, driver.DatabaseClientCertificate, cert.NotAfter)
			}
		}
	}
	if config.InsecureSkipVerify && config.VerifyPeerCertificate == nil && config.VerifyConnection == nil {
		return found
	}
	found[driver.DatabaseCertificate] = shown[0].NotAfter
	between := x509.NewCertPool()
	for _, cert := range shown[1:] {
		between.AddCert(cert)
	}
	chains, _ := shown[0].Verify(x509.VerifyOptions{Roots: config.RootCAs, Intermediates: between}) // the handshake has done the same
	for _, chain := range chains {
		if len(chain) == 1 { // self-signed
			continue
		}
		first := slices.MinFunc(chain[1:], func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
		if first.NotAfter.After(found[driver.DatabaseCA]) { // one valid chain is enough
			found[driver.DatabaseCA] = first.NotAfter
		}
	}
	return found
}

func keepFirst(expiry map[string]time.Time, use string, at time.Time) {
	if known, ok := expiry[use]; !ok || at.Before(known) {
		expiry[use] = at
	}
}
