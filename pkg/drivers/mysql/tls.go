package mysql

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"

	"github.com/keelson-io/keelson/internal/base/smallfile"
)

// The values of ssl-mode, which MySQL's programs also use.
const (
	tlsDisabled       = "DISABLED"
	tlsPreferred      = "PREFERRED"
	tlsRequired       = "REQUIRED"
	tlsVerifyCA       = "VERIFY_CA"
	tlsVerifyIdentity = "VERIFY_IDENTITY"
)

// goModes translates the modes of Go's driver, which kine uses.
var goModes = map[string]string{
	"true": tlsVerifyIdentity, "1": tlsVerifyIdentity, "false": tlsDisabled, "0": tlsDisabled, "skip-verify": tlsRequired, "preferred": tlsPreferred,
}

// tlsSettings has the TLS parameters of a URL.
type tlsSettings struct {
	mode, ca, cert, key string
}

// require sets the mode, unless a stricter one is set.
func (t *tlsSettings) require(mode string) error {
	order := []string{"", tlsDisabled, tlsPreferred, tlsRequired, tlsVerifyCA, tlsVerifyIdentity}
	i := slices.Index(order, mode)
	if i < 0 {
		return errors.New("ssl-mode: use DISABLED, PREFERRED, REQUIRED, VERIFY_CA or VERIFY_IDENTITY")
	}
	t.mode = order[max(i, slices.Index(order, t.mode))]
	return nil
}

// check also chooses the default mode. remote says whether a host is on another machine.
func (t *tlsSettings) check(remote bool) error {
	switch {
	case t.mode != "":
	case t.ca != "": // a user who names a CA wants the server to be verified
		t.mode = tlsVerifyIdentity
	case remote:
		t.mode = tlsRequired
	default:
		t.mode = tlsPreferred
	}
	switch {
	case (t.cert == "") != (t.key == ""):
		return errors.New("ssl-cert and ssl-key: set both or none")
	case t.ca != "" && t.mode != tlsVerifyCA && t.mode != tlsVerifyIdentity:
		return fmt.Errorf("ssl-ca has no effect with ssl-mode %s: use VERIFY_IDENTITY", t.mode)
	}
	return nil
}

// warnings describes TLS parameters that are accepted, but protect less than they seem to.
func (s *settings) warnings() []string {
	switch t := s.tls; {
	case s.socket != "" && (t.cert != "" || t.mode != tlsDisabled && t.mode != tlsPreferred):
		return []string{"the URL's TLS parameters have no effect on a unix socket: remove them, or connect to a host"}
	case t.mode == tlsVerifyCA && t.ca == "":
		return []string{"ssl-mode=VERIFY_CA without ssl-ca accepts any server with a certificate from a public CA: set ssl-ca, or use VERIFY_IDENTITY"}
	}
	return nil
}

// config returns the TLS configuration of a new connection, or nil without TLS. It reads
// the files again: they may have been renewed.
func (t *tlsSettings) config() (*tls.Config, error) {
	if t.mode == tlsDisabled {
		return nil, nil
	}
	c := &tls.Config{InsecureSkipVerify: t.mode != tlsVerifyIdentity}
	if t.ca != "" {
		pem, err := smallfile.Read(t.ca, smallfile.MaxPEM)
		if err != nil {
			return nil, fmt.Errorf("ssl-ca: %w", err)
		}
		c.RootCAs = x509.NewCertPool()
		if !c.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("ssl-ca: %s has no certificate", t.ca)
		}
	}
	if t.mode == tlsVerifyCA {
		c.VerifyConnection = func(state tls.ConnectionState) error { return verifyChain(state.PeerCertificates, c.RootCAs) }
	}
	if t.cert != "" {
		if err := cmp.Or(smallfile.Check(t.cert, smallfile.MaxPEM), smallfile.Check(t.key, smallfile.MaxPEM)); err != nil {
			return nil, fmt.Errorf("ssl-cert and ssl-key: %w", err)
		}
		pair, err := tls.LoadX509KeyPair(t.cert, t.key)
		if err != nil {
			return nil, fmt.Errorf("ssl-cert and ssl-key: %w", smallfile.ExplainKey(t.key, err))
		}
		c.Certificates = []tls.Certificate{pair}
	}
	return c, nil
}

// verifyChain verifies a server's certificates, but not its name.
func verifyChain(chain []*x509.Certificate, roots *x509.CertPool) error {
	if len(chain) == 0 {
		return errors.New("the server has no certificate")
	}
	between := x509.NewCertPool()
	for _, c := range chain[1:] {
		between.AddCert(c)
	}
	if _, err := chain[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: between}); err != nil {
		return &tls.CertificateVerificationError{UnverifiedCertificates: chain, Err: err}
	}
	return nil
}
