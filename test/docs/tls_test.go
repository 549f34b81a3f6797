package docs

import (
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/internal/docspage"
)

// TestTLSPage serves with the certificates of docs/tls.md: a client without a certificate
// is refused.
func TestTLSPage(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	p := docspage.Open(t, "docs/tls.md")
	address := docspage.Addresses(t, 1)[0]
	m := docspage.NewMachine(t, []string{"etcdctl", "kube-apiserver"}, "10.0.0.5", address, "10.0.0.1", address, "0.0.0.0", address)
	m.Run(p.Take(t, "Make certificates", "openssl req -x509 -newkey"))
	issue := p.Take(t, "Make certificates", "openssl req -x509 -CA")
	m.Run(issue)
	m.Run(strings.NewReplacer("server.", "apiserver.", "-addext subjectAltName=IP:10.0.0.5", "").Replace(issue))
	m.Run(p.Take(t, "Certificates for a cluster", "openssl req -x509 -newkey"))
	m.Run(p.Take(t, "Certificates for a cluster", "openssl req -x509 -CA"))
	m.Run("openssl verify -CAfile peer-ca.crt -purpose sslclient a-peer.crt")
	m.Run("openssl verify -CAfile peer-ca.crt -purpose sslserver -verify_ip 10.0.0.1 a-peer.crt")
	m.Run(strings.Replace(p.Take(t, "TLS", "kube-apiserver"), "…", "--version", 1)) // checks that kube-apiserver knows its flags
	m.Serve(p.Take(t, "TLS", "keelson"))
	const client = "etcdctl --endpoints=https://10.0.0.5:2379 --cacert=ca.crt "
	m.Run(client + "--cert=apiserver.crt --key=apiserver.key put a 1")
	if out, err := m.Try(client + "--command-timeout=1s --dial-timeout=1s put a 2"); err == nil {
		t.Errorf("a client without a certificate is served: %s", out)
	}
	metrics := m.Run("curl -sS --cacert ca.crt --cert apiserver.crt --key apiserver.key https://10.0.0.5:2379/metrics")
	if alert, _, _ := strings.Cut(p.Take(t, "Before one expires", "keelson_certificate_"), " "); !strings.Contains(metrics, alert+`{certificate="server"}`) {
		t.Errorf("the metrics lack %s", alert)
	}
}
