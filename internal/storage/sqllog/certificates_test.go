package sqllog

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid"
)

func TestCertificateExpiry(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Now().Truncate(time.Second)
	key := func(name string) ed25519.PrivateKey { return ed25519.NewKeyFromSeed(fmt.Appendf(nil, "%32s", name)) }
	issue := func(name, issuer string, days int) *x509.Certificate {
		template := &x509.Certificate{Subject: pkix.Name{CommonName: name}, NotAfter: now.Add(time.Duration(days) * day), IsCA: true, BasicConstraintsValid: true}
		der, err := x509.CreateCertificate(rand.Reader, template, &x509.Certificate{Subject: pkix.Name{CommonName: issuer}}, key(name).Public(), key(issuer))
		testaid.Must(t, err)
		cert, err := x509.ParseCertificate(der)
		testaid.Must(t, err)
		return cert
	}
	trusting := func(roots ...*x509.Certificate) *tls.Config {
		config := &tls.Config{RootCAs: x509.NewCertPool()}
		for _, root := range roots {
			config.RootCAs.AddCert(root)
		}
		return config
	}
	type chain = []*x509.Certificate
	root, leaf, alone := issue("root", "root", 90), issue("db", "root", 30), issue("db", "db", 7)
	client := []tls.Certificate{{Certificate: [][]byte{issue("keelson", "root", 5).Raw}}}
	for name, c := range map[string]struct {
		config *tls.Config
		hosts  []chain
		want   string
	}{
		"a bundle":        {trusting(issue("old", "old", -1), issue("unused", "unused", 1), root), []chain{{leaf}}, "map[database:30 database-ca:90]"},
		"a renewed CA":    {trusting(issue("root", "root", 1), root), []chain{{leaf}}, "map[database:30 database-ca:90]"},
		"an intermediate": {trusting(root), []chain{{issue("db", "zone", 30), issue("zone", "root", 2)}}, "map[database:30 database-ca:2]"},
		"a standby":       {trusting(root), []chain{{issue("db2", "root", 3)}, {leaf}}, "map[database:3 database-ca:90]"},
		"self-signed":     {trusting(alone), []chain{{alone}}, "map[database:7]"},
		"not verified":    {&tls.Config{InsecureSkipVerify: true, Certificates: client}, []chain{{leaf}}, "map[database-client:5]"},
	} {
		var seen Certificates
		for i, shown := range c.hosts {
			testaid.Must(t, seen.Observe(fmt.Sprint(i), c.config).VerifyConnection(tls.ConnectionState{PeerCertificates: shown}))
		}
		days := make(map[string]int)
		for use, at := range seen.Expiry() {
			days[use] = int(at.Sub(now) / day)
		}
		if got := fmt.Sprint(days); got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}
