package listen

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sirupsen/logrus"
	"github.com/sirupsen/logrus/hooks/test"

	"github.com/keelson-io/keelson/internal/cluster/jointoken"
	"github.com/keelson-io/keelson/internal/testaid/certtest"
)

func peerFiles(dir string) TLSFiles {
	return TLSFiles{
		CertFile: filepath.Join(dir, "peer.crt"), KeyFile: filepath.Join(dir, "peer.key"), TrustedCAFile: filepath.Join(dir, "ca.crt"), Peers: true,
	}
}

func mustSucceed(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// An expired CA may stay in the file, but only once the certificate no longer depends on it.
func TestExpiredIssuerCounts(t *testing.T) {
	now := time.Now().Truncate(time.Second)
	past, future := now.Add(-day), now.Add(100*day)
	newKey := func() ed25519.PrivateKey {
		_, key, err := ed25519.GenerateKey(nil)
		mustSucceed(t, err)
		return key
	}
	sign := func(key, issuer ed25519.PrivateKey, end time.Time) []byte {
		template := &x509.Certificate{Subject: pkix.Name{CommonName: "test"}, NotAfter: end, IsCA: key.Equal(issuer), BasicConstraintsValid: true}
		der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), issuer)
		mustSucceed(t, err)
		return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	}
	oldKey, nextKey, ownKey := newKey(), newKey(), newKey()
	for name, tt := range map[string]struct {
		issuer, validCA ed25519.PrivateKey
		want            time.Time
	}{
		"signed by the expired CA":     {oldKey, nextKey, past},
		"signed by the new CA":         {nextKey, nextKey, future},
		"CA renewed with the same key": {oldKey, oldKey, future},
	} {
		files := peerFiles(t.TempDir())
		der, err := x509.MarshalPKCS8PrivateKey(ownKey)
		certtest.WritePEM(t, files.KeyFile, "PRIVATE KEY", der)
		mustSucceed(t, err, os.WriteFile(files.CertFile, sign(ownKey, tt.issuer, future), 0o600),
			os.WriteFile(files.TrustedCAFile, append(sign(oldKey, oldKey, past), sign(tt.validCA, tt.validCA, future)...), 0o600))
		logger, _ := test.NewNullLogger()
		certs, err := LoadCerts(files, logrus.NewEntry(logger))
		mustSucceed(t, err)
		if _, got := certs.Expiry(); !got.Equal(tt.want) {
			t.Errorf("%s: the CA expires at %v, want %v", name, got, tt.want)
		}
	}
}

// Open connections would hide a renewed peer certificate that no node accepts.
func TestRenewalLacksUsage(t *testing.T) {
	ca, dir := certtest.New(t), t.TempDir()
	files := peerFiles(dir)
	ca.Write(t, files.TrustedCAFile)
	good := ca.Issue(t, dir, "peer")
	logger, _ := test.NewNullLogger()
	certs, err := LoadCerts(files, logrus.NewEntry(logger))
	mustSucceed(t, err)
	for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
		ca.IssueAs(t, dir, "peer", func(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{usage} })
		if err := certs.Check(); !errors.Is(err, errPeerUsage) || string(certs.newest().Certificates[0].Certificate[0]) != string(good.Certificate[0]) {
			t.Errorf("only %v: got %v, want a refusal that keeps the previous certificate", usage, err)
		}
	}
	ca.Issue(t, dir, "peer")
	mustSucceed(t, certs.Check())
}

func TestRenewalByUntrustedCA(t *testing.T) {
	ca, other, dir := certtest.New(t), certtest.New(t), t.TempDir()
	files := peerFiles(dir)
	ca.Write(t, files.TrustedCAFile)
	ca.Issue(t, dir, "peer")
	logger, _ := test.NewNullLogger()
	certs, err := LoadCerts(files, logrus.NewEntry(logger))
	mustSucceed(t, err)
	before := certs.LostIssuer()
	other.Issue(t, dir, "peer")
	renewed := certs.LostIssuer()
	other.Write(t, files.TrustedCAFile)
	if trusted := certs.LostIssuer(); before || !renewed || trusted {
		t.Errorf("LostIssuer is %t at first, %t after the renewal, and %t with its CA", before, renewed, trusted)
	}
}

func TestRenewalThatOthersRefuse(t *testing.T) {
	ca, dir := certtest.New(t), t.TempDir()
	files := peerFiles(dir)
	ca.Write(t, files.TrustedCAFile)
	files.AllowedCNs = []string{"a"}
	issue := func(change func(*x509.Certificate)) {
		ca.IssueAs(t, dir, "peer", func(c *x509.Certificate) {
			c.Subject.CommonName, c.DNSNames = "a", []string{"a.example"}
			change(c)
		})
	}
	issue(func(*x509.Certificate) {})
	logger, _ := test.NewNullLogger()
	certs, err := LoadCerts(files, logrus.NewEntry(logger))
	mustSucceed(t, err)
	urls := []string{"https://proxy.example:2380", "https://a.example:2380"}
	for want, change := range map[string]func(*x509.Certificate){
		"no longer valid for a.example": func(c *x509.Certificate) { c.DNSNames = []string{"b.example"} },
		"not valid until":               func(c *x509.Certificate) { c.NotBefore = c.NotAfter.Add(-time.Second) },
		"common name":                   func(c *x509.Certificate) { c.Subject.CommonName = "b" },
	} {
		issue(change)
		if err := certs.Refusal(urls); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	issue(func(*x509.Certificate) {})
	mustSucceed(t, certs.Refusal(urls))
}

func TestTokenWithinFileName(t *testing.T) {
	token := jointoken.New()
	for _, name := range []string{`"` + token + `"`, "'" + token + "'", token + " " + jointoken.New(), token + " # old", "#" + token} {
		if _, err := LoadCerts(TLSFiles{TokenFile: name}, nil); err == nil || strings.Contains(err.Error(), token) {
			t.Errorf("got %v", err)
		}
	}
}
