package systems

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net"
	"path/filepath"
	"time"
)

// postgresPassword is for connections over TCP.
var postgresPassword = rand.Text()

// startManagedPostgres is startPostgres with a port that requires TLS and SCRAM, as a provider's does.
func (s *Server) startManagedPostgres(dir string) (address string, err error) {
	free, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	if err := free.Close(); err != nil {
		return "", err
	}
	pair, err := selfSigned()
	if err != nil {
		return "", err
	}
	pairFile, rules := filepath.Join(dir, "server.pem"), filepath.Join(dir, "hba.conf")
	files := map[string]string{"server.pem": string(pair), "hba.conf": "local all all trust\nhostssl all all all scram-sha-256\n"}
	_, err = s.startPostgres(dir, files, "listen_addresses=127.0.0.1", fmt.Sprint("port=", free.Addr().(*net.TCPAddr).Port),
		"hba_file="+rules, "ssl=on", "ssl_cert_file="+pairFile, "ssl_key_file="+pairFile)
	return free.Addr().String(), err
}

// selfSigned returns a certificate and its key as PEM.
func selfSigned() ([]byte, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{NotBefore: time.Now(), NotAfter: time.Now().Add(24 * time.Hour)}
	template.Subject.CommonName = "database"
	cert, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	return append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})...), err
}
