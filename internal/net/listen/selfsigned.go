package listen

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/base/wallclock"
	"github.com/keelson-io/keelson/internal/net/endpoint"
)

// SelfSigned returns the files of a self-signed certificate in dir. It makes them, for
// urls and the machine hostname, if there are none or the certificate has expired. They have
// the names that etcd gives them, since clients look for them.
func SelfSigned(dir, hostname string, urls []endpoint.URL, years uint) (cert, key string, err error) {
	cert, key = filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")
	if pair, err := tls.LoadX509KeyPair(cert, key); err == nil && time.Now().Before(pair.Leaf.NotAfter) {
		return cert, key, nil
	}
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return "", "", err
	}
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127))
	if err != nil {
		return "", "", err
	}
	expires := time.Now().AddDate(int(years), 0, 0)
	if time.Now().Before(wallclock.Earliest) { // it would expire when the clock is set
		expires = time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC)
	}
	template := &x509.Certificate{
		SerialNumber: serial, Subject: pkix.Name{Organization: []string{"keelson"}},
		NotBefore: time.Unix(0, 0), NotAfter: expires, // the next boot may be in 1970
		IsCA: true, BasicConstraintsValid: true, // clients can name the file as their CA
		KeyUsage:    x509.KeyUsageDigitalSignature | x509.KeyUsageCertSign,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	template.DNSNames, template.IPAddresses = subjectAltNames(hostname, urls)
	der, err := x509.CreateCertificate(rand.Reader, template, template, private.Public(), private)
	if err != nil {
		return "", "", err
	}
	secret, err := x509.MarshalECPrivateKey(private)
	if err != nil {
		return "", "", err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", "", err
	}
	if err := durable.Write(key, pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: secret})); err != nil {
		return "", "", err
	}
	return cert, key, durable.Write(cert, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
}

// subjectAltNames returns the names and addresses by which local and remote clients reach
// urls.
func subjectAltNames(hostname string, urls []endpoint.URL) (hosts []string, addresses []net.IP) {
	hosts, addresses = []string{"localhost"}, []net.IP{net.IPv4(127, 0, 0, 1), net.IPv6loopback}
	if hostname != "" {
		hosts = append(hosts, hostname)
	}
	for _, u := range urls {
		host := u.Host()
		if u.Network() == "unix" {
			host = filepath.Base(u.Address) // what gRPC's clients take for the name
		}
		if ip := net.ParseIP(host); ip != nil {
			addresses = append(addresses, ip)
		} else if host != "" && !slices.Contains(hosts, host) {
			hosts = append(hosts, host)
		}
	}
	return hosts, addresses
}
