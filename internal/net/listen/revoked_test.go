package listen

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/net/endpoint"
	"github.com/keelson-io/keelson/internal/testaid/certtest"
)

// TestRevoked: a certificate on the list is refused from the next handshake on, by the
// side that is called and by the one that calls.
func TestRevoked(t *testing.T) {
	ca, dir := certtest.New(t), t.TempDir()
	path := func(name string) string { return filepath.Join(dir, name) }
	server := ca.Issue(t, dir, "server")
	good, bad := ca.Issue(t, dir, "good"), ca.Issue(t, dir, "bad")
	ca.Write(t, path("ca.crt"))
	ca.Revoke(t, path("crl.pem"), time.Now().Add(time.Hour))
	certs := loadCerts(t, TLSFiles{CertFile: path("server.crt"), KeyFile: path("server.key"), TrustedCAFile: path("ca.crt"), CRLFile: path("crl.pem")})
	comes := func(cert tls.Certificate) error {
		_, _, err := shake(t, certs, &tls.Config{RootCAs: ca.Pool(), Certificates: []tls.Certificate{cert}, MinVersion: tls.VersionTLS12})
		return err
	}
	if err := comes(bad); err != nil {
		t.Errorf("before it is revoked: %v", err)
	}
	ca.Revoke(t, path("crl.pem"), time.Now().Add(time.Hour), bad)
	inDER := func() {
		text, err := os.ReadFile(path("crl.pem"))
		if err != nil {
			t.Fatal(err)
		}
		block, _ := pem.Decode(text)
		if err := os.WriteFile(path("crl.pem"), block.Bytes, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, change := range []func(){func() {}, inDER} {
		change()
		if err := comes(good); err != nil {
			t.Errorf("one that is not on the list: %v", err)
		}
		if err := comes(bad); err == nil || !strings.Contains(err.Error(), "is revoked") {
			t.Errorf("one that is revoked: %v", err)
		}
	}
	if _, clientErr, _ := shake(t, certs, certs.Client()); clientErr != nil {
		t.Errorf("a call to one that is not revoked: %v", clientErr)
	}
	ca.Revoke(t, path("crl.pem"), time.Now().Add(time.Hour), server)
	if _, clientErr, _ := shake(t, certs, certs.Client()); clientErr == nil || !strings.Contains(clientErr.Error(), "is revoked") {
		t.Errorf("a call to one that is revoked: %v", clientErr)
	}
	if err := os.WriteFile(path("crl.pem"), []byte("no list"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := LoadCerts(certs.files, logrus.NewEntry(logrus.New())); err == nil || !strings.Contains(err.Error(), "revocation list "+path("crl.pem")) {
		t.Errorf("a file that is no list: %v", err)
	}
}

// TestRevokedIntermediate: a client cannot hide a revoked CA by leaving it out of its chain.
func TestRevokedIntermediate(t *testing.T) {
	cert := func(serial int64, subject, issuer string) *x509.Certificate {
		return &x509.Certificate{SerialNumber: big.NewInt(serial), RawSubject: []byte(subject), RawIssuer: []byte(issuer)}
	}
	verify := (&Certs{}).verifier(revocations{"2": true})
	for ca, refused := range map[*x509.Certificate]bool{cert(2, "ca", "root"): true, cert(3, "ca", "root"): false, cert(2, "ca", "ca"): false} {
		leaf := cert(1, "client", "ca")
		err := verify(tls.ConnectionState{PeerCertificates: []*x509.Certificate{leaf}, VerifiedChains: [][]*x509.Certificate{{leaf, ca}}})
		if (err != nil) != refused {
			t.Errorf("a trusted CA with serial number %v, issued by %s: %v", ca.SerialNumber, ca.RawIssuer, err)
		}
	}
}

// TestAllowedCommonNames: of the trusted CA's certificates only those with one of the
// names are let in.
func TestAllowedCommonNames(t *testing.T) {
	ca, dir := certtest.New(t), t.TempDir()
	path := func(name string) string { return filepath.Join(dir, name) }
	ca.Issue(t, dir, "node")
	ca.Write(t, path("ca.crt"))
	certs := loadCerts(t, TLSFiles{CertFile: path("node.crt"), KeyFile: path("node.key"), TrustedCAFile: path("ca.crt"), AllowedCNs: []string{"other", "node"}})
	if _, clientErr, serverErr := shake(t, certs, certs.Client()); clientErr != nil || serverErr != nil {
		t.Errorf("a node: %v, %v", clientErr, serverErr)
	}
	client := &tls.Config{RootCAs: ca.Pool(), Certificates: []tls.Certificate{ca.Issue(t, dir, "client")}, MinVersion: tls.VersionTLS12}
	if _, _, err := shake(t, certs, client); err == nil || !strings.Contains(err.Error(), `common name, "client", is not one of other, node`) {
		t.Errorf("a client: %v", err)
	}
}

// TestSelfSigned: the certificate is valid for the URLs, with itself as the CA, and stays
// until it has expired.
func TestSelfSigned(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "fixtures", "client")
	urls := []endpoint.URL{{Scheme: "https", Address: "127.0.0.9:2379"}, {Scheme: "https", Address: "[::]:2379"}, {Scheme: "https", Address: "db.example:1"}, {Scheme: "unixs", Address: "/run/k.sock"}}
	cert, key, err := SelfSigned(dir, "machine", urls, 1)
	if err != nil {
		t.Fatal(err)
	}
	certs := loadCerts(t, TLSFiles{CertFile: cert, KeyFile: key})
	for _, host := range []string{"127.0.0.9", "127.0.0.1", "localhost", "db.example", "k.sock"} {
		trusting, err := ClientConfig(TLSFiles{TrustedCAFile: cert})
		if err != nil {
			t.Fatal(err)
		}
		trusting.ServerName = host
		if _, clientErr, serverErr := shake(t, certs, trusting); clientErr != nil || serverErr != nil {
			t.Errorf("as %s: %v, %v", host, clientErr, serverErr)
		}
	}
	first := certs.newest().Certificates[0].Leaf
	if _, _, err := SelfSigned(dir, "machine", urls, 1); err != nil || !certs.newest().Certificates[0].Leaf.Equal(first) {
		t.Errorf("the certificate was made again: %v", err)
	}
	if _, _, err := SelfSigned(filepath.Join(dir, "old"), "machine", urls, 0); err != nil {
		t.Fatal(err)
	}
	if cert, key, err = SelfSigned(filepath.Join(dir, "old"), "machine", urls, 1); err != nil {
		t.Fatal(err)
	}
	if left := time.Until(loadCerts(t, TLSFiles{CertFile: cert, KeyFile: key}).newest().Certificates[0].Leaf.NotAfter); left < 24*time.Hour {
		t.Errorf("an expired certificate stays: %v left", left)
	}
}
