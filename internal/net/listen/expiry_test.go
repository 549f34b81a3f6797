package listen

import (
	"crypto/x509"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sirupsen/logrus"
	"github.com/sirupsen/logrus/hooks/test"

	"github.com/keelson-io/keelson/internal/testaid/certtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// TestReminders: what is said over a certificate's life, and when.
func TestReminders(t *testing.T) {
	tier.Gate(t)
	for _, tt := range []struct {
		lifetime time.Duration
		want     []time.Duration // what is left when something is said
	}{
		{365 * day, []time.Duration{30 * day, 7 * day, day, 0}},
		{90 * day, []time.Duration{18 * day, 7 * day, day, 0}},
		{day, []time.Duration{288 * time.Minute, 144 * time.Minute, 72 * time.Minute, 0}},
		{time.Hour, []time.Duration{12 * time.Minute, 6 * time.Minute, 3 * time.Minute, 0}},
	} {
		logger, hook := test.NewNullLogger()
		end := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
		e := &expiry{Certificate: &x509.Certificate{NotBefore: end.Add(-tt.lifetime), NotAfter: end}}
		var said []time.Duration
		for left := tt.lifetime; left >= -time.Minute; left -= time.Minute {
			e.warn(end.Add(-left), logrus.NewEntry(logger), "")
			if len(hook.AllEntries()) > 0 {
				said = append(said, max(left, 0))
				hook.Reset()
			}
		}
		if !slices.Equal(said, tt.want) {
			t.Errorf("of %v: said with %v left, want %v", tt.lifetime, said, tt.want)
		}
	}
}

// TestWrongCertificates: others refuse them, so they are told of at the start.
func TestWrongCertificates(t *testing.T) {
	usages := func(usages ...x509.ExtKeyUsage) func(*x509.Certificate) {
		return func(c *x509.Certificate) { c.ExtKeyUsage = usages }
	}
	for _, tt := range []struct {
		name   string
		peers  bool
		change func(*x509.Certificate)
		want   string // none if it is empty
	}{
		{"good", true, func(*x509.Certificate) {}, ""},
		{"for all", true, usages(), ""},
		{"any", true, usages(x509.ExtKeyUsageAny), ""},
		{"for servers", false, usages(x509.ExtKeyUsageServerAuth), ""},
		{"for clients", false, usages(x509.ExtKeyUsageClientAuth), "clients refuse this certificate: it needs the extended key usage serverAuth"},
		{"peer for servers", true, usages(x509.ExtKeyUsageServerAuth), "serverAuth and clientAuth"},
		{"peer for clients", true, usages(x509.ExtKeyUsageClientAuth), "serverAuth and clientAuth"},
		{"no names", false, func(c *x509.Certificate) { c.DNSNames, c.IPAddresses = nil, nil }, "it needs a subjectAltName"},
		{"expired", false, func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Minute) }, "expired: "},
		{"expires", false, func(c *x509.Certificate) { c.NotAfter = time.Now().Add(time.Minute) }, "expires soon: "},
		{"early", false, func(c *x509.Certificate) { c.NotBefore = time.Now().Add(time.Minute) }, "not valid yet: "},
	} {
		t.Run(tt.name, func(t *testing.T) {
			ca, dir := certtest.New(t), t.TempDir()
			ca.IssueAs(t, dir, "server", tt.change)
			logger, hook := test.NewNullLogger()
			certs, err := LoadCerts(TLSFiles{CertFile: filepath.Join(dir, "server.crt"), KeyFile: filepath.Join(dir, "server.key"), Peers: tt.peers}, logrus.NewEntry(logger))
			if err != nil {
				t.Fatal(err)
			}
			if err := certs.Check(); err != nil {
				t.Error(err)
			}
			var said []string
			for _, entry := range hook.AllEntries() {
				said = append(said, entry.Message)
			}
			if tt.want == "" && len(said) > 0 || tt.want != "" && (len(said) != 1 || !strings.Contains(said[0], tt.want)) {
				t.Errorf("got %q, want %q, once", said, tt.want)
			}
		})
	}
}

// TestNextToExpire: the CA that a renewal replaces may stay in the file after its end.
func TestNextToExpire(t *testing.T) {
	now := time.Now()
	ends := func(hours ...int) (all []*x509.Certificate) {
		for _, h := range hours {
			all = append(all, &x509.Certificate{NotAfter: now.Add(time.Duration(h) * time.Hour)})
		}
		return all
	}
	for _, tt := range []struct {
		hours []int
		want  int
	}{{[]int{5}, 5}, {[]int{9, 5, 7}, 5}, {[]int{-2, 9, -1, 7}, 7}, {[]int{-3, -1, -2}, -1}} {
		if got := nextToExpire(ends(tt.hours...), now); !got.NotAfter.Equal(now.Add(time.Duration(tt.want) * time.Hour)) {
			t.Errorf("%v: %v, want %d h", tt.hours, got.NotAfter.Sub(now), tt.want)
		}
	}
}
