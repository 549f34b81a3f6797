package listen

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// revocations are the serial numbers of revoked certificates. As in etcd only the
// number counts, not the CA that has signed the list.
type revocations map[string]bool

// parseRevocations reads a file of revocation lists: one in DER, as etcd takes it, or
// any number in PEM.
func parseRevocations(path string, text []byte) (revocations, error) {
	found := revocations{}
	add := func(der []byte) error {
		list, err := x509.ParseRevocationList(der)
		if err != nil {
			return fmt.Errorf("revocation list %s: %w", path, err)
		}
		for _, entry := range list.RevokedCertificateEntries {
			found[entry.SerialNumber.String()] = true
		}
		return nil
	}
	lists := 0
	for _, block := range pemBlocks(text) {
		if block.Type != "X509 CRL" {
			continue
		}
		lists++
		if err := add(block.Bytes); err != nil {
			return nil, err
		}
	}
	if err := checkPEM(path, text); err != nil { // what is cut off may be what matters
		return nil, err
	}
	if lists == 0 {
		return found, add(text)
	}
	return found, nil
}

// verifier checks what the signature of a trusted CA does not show: whether a
// certificate is revoked, and whether its common name is an allowed one.
func (c *Certs) verifier(revoked revocations) func(tls.ConnectionState) error {
	return func(state tls.ConnectionState) error {
		if len(state.PeerCertificates) == 0 {
			return errors.New("the other side sent no certificate")
		}
		name := state.PeerCertificates[0].Subject.CommonName
		if allowed := c.files.AllowedCNs; len(allowed) > 0 && !slices.Contains(allowed, name) {
			return fmt.Errorf("the certificate's common name, %q, is not one of %s", name, strings.Join(allowed, ", "))
		}
		certs := slices.Clip(state.PeerCertificates) // the leaf and every CA sent with it
		for _, chain := range state.VerifiedChains {
			// A trusted intermediate need not be sent. A root cannot be revoked, and its serial
			// number may equal that of a certificate that it has issued.
			if last := chain[len(chain)-1]; !bytes.Equal(last.RawIssuer, last.RawSubject) {
				certs = append(certs, last)
			}
		}
		for _, cert := range certs {
			if revoked[cert.SerialNumber.String()] {
				return fmt.Errorf("the certificate of %s with serial number %x is revoked", cert.Subject, cert.SerialNumber)
			}
		}
		return nil
	}
}
