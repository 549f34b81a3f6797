package listen

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/net/endpoint"
)

const day = 24 * time.Hour

// expiryWarnings are the points at which to warn, once each, that a certificate will
// expire: a time before expiry, or a fraction of its lifetime if that is later. Automatic
// renewals happen with a third of the lifetime left, before any warning.
var expiryWarnings = []struct {
	before time.Duration
	part   time.Duration
}{{30 * day, 5}, {7 * day, 10}, {day, 20}}

// expiry is the certificate that decides when a file expires, with the warnings that
// were given.
type expiry struct {
	*x509.Certificate
	warned            int  // expiryWarnings logged; one more if it has expired
	warnedNotYetValid bool // that warning has been logged
}

// expiryOfChain is about the certificate of a chain that expires first.
func expiryOfChain(pair tls.Certificate) *expiry {
	first := pair.Leaf
	for _, der := range pair.Certificate[1:] {
		if cert, err := x509.ParseCertificate(der); err == nil && cert.NotAfter.Before(first.NotAfter) {
			first = cert
		}
	}
	return &expiry{Certificate: first}
}

// nextToExpire is about the one that expires next. It skips expired ones, which a
// renewal may leave in the file, unless there is no other.
func nextToExpire(authorities []*x509.Certificate, now time.Time) *expiry {
	return &expiry{Certificate: slices.MinFunc(authorities, func(a, b *x509.Certificate) int {
		switch over := a.NotAfter.Before(now); {
		case over != b.NotAfter.Before(now):
			if over {
				return 1
			}
			return -1
		case over:
			return b.NotAfter.Compare(a.NotAfter)
		}
		return a.NotAfter.Compare(b.NotAfter)
	})}
}

// issuersOf returns the authorities that have signed a certificate of pair.
func issuersOf(pair tls.Certificate, authorities []*x509.Certificate) (issuers []*x509.Certificate) {
	for _, der := range pair.Certificate {
		cert, err := x509.ParseCertificate(der)
		for _, ca := range authorities {
			if err == nil && cert.CheckSignatureFrom(ca) == nil {
				issuers = append(issuers, ca)
			}
		}
	}
	return issuers
}

// LostIssuer reports whether the files have changed so that no trusted CA has signed the certificate
// any more. Nodes that trust the same CAs then refuse it, but only on new connections.
func (c *Certs) LostIssuer() bool {
	l, _ := c.reload()
	return c.hadIssuer && len(l.issuers) == 0
}

// Refusal returns why new connections to urls would fail with the certificate in use, which open
// ones hide. Names and revocations count only if they passed at the start: a proxy may terminate
// TLS, and a node need not allow its own name.
func (c *Certs) Refusal(urls []string) error {
	if c.files.TokenFile != "" || c.files.Anyone {
		return nil
	}
	l, _ := c.reload()
	first, leaf := c.first.config.Certificates[0].Leaf, l.config.Certificates[0].Leaf
	if time.Now().Before(leaf.NotBefore) {
		return fmt.Errorf("%s is not valid until %s", c.files.CertFile, leaf.NotBefore.UTC().Format(time.RFC3339))
	}
	for _, text := range urls {
		u, err := endpoint.ParseURL(text)
		if err == nil && u.Secure() && u.Network() == "tcp" && first.VerifyHostname(u.Host()) == nil && leaf.VerifyHostname(u.Host()) != nil {
			return fmt.Errorf("%s is no longer valid for %s", c.files.CertFile, u.Host())
		}
	}
	if err := l.verifyOwn(); err != nil && c.files.Peers && c.first.verifyOwn() == nil {
		return fmt.Errorf("%s: %w", c.files.CertFile, err)
	}
	return nil
}

// verifyOwn applies the allowed names and the revocation list to the own certificate.
func (l *certState) verifyOwn() error {
	if l.config.VerifyConnection == nil {
		return nil
	}
	return l.config.VerifyConnection(tls.ConnectionState{PeerCertificates: []*x509.Certificate{l.config.Certificates[0].Leaf}})
}

// decisiveCA is nextToExpire, but does not skip an expired CA on which the own certificate depends.
func (l *certState) decisiveCA(now time.Time) *expiry {
	if len(l.issuers) > 0 {
		if e := nextToExpire(l.issuers, now); e.NotAfter.Before(now) {
			return e
		}
	}
	return nextToExpire(l.authorities, now)
}

// due is how many of expiryWarnings are due.
func (e *expiry) due(now time.Time) int {
	left, lifetime := e.NotAfter.Sub(now), e.NotAfter.Sub(e.NotBefore)
	if left < 0 {
		return len(expiryWarnings) + 1
	}
	n := 0
	for n < len(expiryWarnings) && left <= min(expiryWarnings[n].before, lifetime/expiryWarnings[n].part) {
		n++
	}
	return n
}

// warnOfExpiry logs the expiry warnings that are due. The caller holds mu.
func (c *Certs) warnOfExpiry(now time.Time) {
	l := c.current
	l.cert.warn(now, c.log.WithField("file", c.files.CertFile), "other nodes and clients refuse this certificate")
	if l.ca == nil {
		return
	}
	l.ca.warn(now, c.log.WithField("file", c.files.TrustedCAFile), "certificates signed by this CA are refused")
	if next := l.decisiveCA(now); next.Certificate != l.ca.Certificate {
		l.ca = next
	}
}

func (e *expiry) warn(now time.Time, log *logrus.Entry, effect string) {
	log = log.WithFields(logrus.Fields{
		"subject": e.Subject.String(), "valid-from": e.NotBefore.UTC().Format(time.RFC3339), "expires": e.NotAfter.UTC().Format(time.RFC3339),
	})
	if now.Before(e.NotBefore) && !e.warnedNotYetValid {
		e.warnedNotYetValid = true
		log.Errorf("not valid yet: %s until then; correct this machine's clock if it is wrong", effect)
	}
	due := e.due(now)
	if due <= e.warned {
		return
	}
	e.warned = due
	if due > len(expiryWarnings) {
		log.Errorf("expired: %s; renew it: the new file is used without a restart", effect)
		return
	}
	log.Warnf("expires soon: %s from then on; renew it: the new file is used without a restart", effect)
}

// warnOfUsage logs what of the files cannot be used, and what the certificate in use is
// not made for. The caller has mu.
func (c *Certs) warnOfUsage() {
	if c.files.TokenFile != "" {
		return
	}
	if err := errors.Join(c.current.parseErrors[:]...); err != nil {
		c.log.WithError(err).Warn("a part of a certificate file cannot be used; the rest is in use")
	}
	leaf := c.current.config.Certificates[0].Leaf
	log := c.log.WithFields(logrus.Fields{"file": c.files.CertFile, "subject": leaf.Subject.String()})
	switch {
	case c.files.Peers && !c.current.suitsPeers():
		log.Error(errPeerUsage.Error())
	case !allowsUsage(leaf, x509.ExtKeyUsageServerAuth):
		log.Error("clients refuse this certificate: it needs the extended key usage serverAuth")
	}
	if len(leaf.DNSNames)+len(leaf.IPAddresses) == 0 {
		log.Error("other nodes and clients refuse this certificate: it needs a subjectAltName with the names and addresses in the URLs that they use")
	}
}

var errPeerUsage = errors.New("other nodes refuse this certificate: it needs the extended key usages serverAuth and clientAuth")

func (l *certState) suitsPeers() bool {
	leaf := l.config.Certificates[0].Leaf
	return allowsUsage(leaf, x509.ExtKeyUsageServerAuth) && allowsUsage(leaf, x509.ExtKeyUsageClientAuth)
}

// allowsUsage reports whether cert permits the extended key usage.
func allowsUsage(cert *x509.Certificate, usage x509.ExtKeyUsage) bool {
	return len(cert.ExtKeyUsage)+len(cert.UnknownExtKeyUsage) == 0 ||
		slices.Contains(cert.ExtKeyUsage, usage) || slices.Contains(cert.ExtKeyUsage, x509.ExtKeyUsageAny)
}

// Expiry says when the certificate and the CA expire; the latter is zero without a
// CA file. Of several certificates in a file the one counts that expires first, but
// no CA that already has while another has not, unless the certificate depends on it.
func (c *Certs) Expiry() (cert, ca time.Time) {
	l, _ := c.reload()
	c.mu.Lock() // warnOfExpiry changes l.ca
	defer c.mu.Unlock()
	if l.ca != nil {
		ca = l.ca.NotAfter
	}
	return l.cert.NotAfter, ca
}
