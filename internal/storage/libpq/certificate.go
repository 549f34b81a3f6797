package libpq

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"

	"github.com/keelson-io/keelson/internal/base/smallfile"
)

// clientCertificates returns the certificate to present to the server, if any. pgx has checked the files. It would only present
// them through its own tls.Config, not through a copy or that of another host, and would not show when they expire.
func (s settings) clientCertificates() ([]tls.Certificate, error) {
	usualCert, usualKey := usualCertificate()
	certFile, keyFile := cmp.Or(s["sslcert"], usualCert), cmp.Or(s["sslkey"], usualKey)
	if certFile == "" || s["sslcertmode"] == "disable" {
		return nil, nil
	}
	cert, err := smallfile.Read(certFile, smallfile.MaxPEM)
	if err != nil {
		return nil, fmt.Errorf("sslcert: %w", err)
	}
	key, err := readKey(keyFile, s["sslpassword"])
	if err != nil {
		return nil, fmt.Errorf("sslkey: %w", err)
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return nil, fmt.Errorf("sslcert and sslkey: %w", err)
	}
	return []tls.Certificate{pair}, nil
}

// usualCertificate returns libpq's default files if both exist.
func usualCertificate() (cert, key string) {
	home, err := os.UserHomeDir()
	if err != nil {
		return "", ""
	}
	cert, key = filepath.Join(home, ".postgresql", "postgresql.crt"), filepath.Join(home, ".postgresql", "postgresql.key")
	for _, file := range []string{cert, key} {
		if _, err := os.Stat(file); err != nil {
			return "", ""
		}
	}
	return cert, key
}

// readKey returns a key as unencrypted PEM.
//
//nolint:staticcheck // libpq accepts keys with this old encryption
func readKey(file, password string) ([]byte, error) {
	text, err := smallfile.Read(file, smallfile.MaxPEM)
	if err != nil {
		return nil, err
	}
	block, _ := pem.Decode(text)
	if block == nil || !x509.IsEncryptedPEMBlock(block) {
		return text, nil
	}
	key, err := x509.DecryptPEMBlock(block, []byte(password))
	if err != nil {
		return nil, err
	}
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}), nil
}
