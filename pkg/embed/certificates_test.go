package embed

import (
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/certtest"
)

// TestCertificateExpiry: the metrics show when the certificates in use expire, the
// renewed ones after a renewal.
func TestCertificateExpiry(t *testing.T) {
	t.Parallel()
	dir, ca, peerCA := testaid.ShortDir(t), certtest.New(t), certtest.New(t)
	path := func(name string) string { return filepath.Join(dir, name) }
	ca.Write(t, path("ca.crt"))
	peerCA.Write(t, path("peer-ca.crt"))
	ends := func(unix int64) func(*x509.Certificate) {
		return func(c *x509.Certificate) { c.NotAfter = time.Unix(unix, 0) }
	}
	ca.IssueAs(t, dir, "server", ends(4100000000))
	peerCA.IssueAs(t, dir, "peer", ends(4200000000))
	s, _ := start(t, Config{
		DataDir:          filepath.Join(dir, "data"),
		ListenClientURLs: []string{"unix://" + path("k.sock"), "https://127.0.0.1:0"},
		TLS:              TLS{CertFile: path("server.crt"), KeyFile: path("server.key"), TrustedCAFile: path("ca.crt")},
		Cluster: ClusterConfig{
			InitialCluster: "default=https://node.test:2380", ListenPeerURLs: []string{"https://127.0.0.1:0"},
			PeerTLS: TLS{CertFile: path("peer.crt"), KeyFile: path("peer.key"), TrustedCAFile: path("peer-ca.crt")},
		},
	})
	shows := func(certificate string, unix int64) {
		t.Helper()
		line := fmt.Sprintf("keelson_certificate_expiration_timestamp_seconds{certificate=%q} %v\n", certificate, float64(unix))
		if body := metricsOf(t, s); !strings.Contains(body, line) {
			t.Errorf("the metrics lack %s", line)
		}
	}
	shows("server", 4100000000)
	shows("peer", 4200000000)
	shows("client-ca", ca.Expires().Unix())
	shows("peer-ca", peerCA.Expires().Unix())

	ca.IssueAs(t, dir, "server", ends(4100000001))
	shows("server", 4100000001)
	if err := s.CheckCertificates(); err != nil {
		t.Error(err)
	}
	if err := os.Truncate(path("peer.key"), 10); err != nil {
		t.Fatal(err)
	}
	if err := s.CheckCertificates(); err == nil || !strings.Contains(err.Error(), "peer.key") {
		t.Errorf("with half a key: %v", err)
	}
	shows("peer", 4200000000)
}
