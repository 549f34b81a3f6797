package systems

import (
	"cmp"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"time"
)

// postgresPassword is for connections over TCP.
var postgresPassword = rand.Text()

// startManagedPostgres is startPostgres with a port that requires TLS and SCRAM, as a provider's does.
func startManagedPostgres(ctx context.Context, dir, database, log string) (db *postgres, address string, err error) {
	free, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, "", err
	}
	if err := cmp.Or(free.Close(), os.MkdirAll(dir, 0o700)); err != nil {
		return nil, "", err
	}
	pair, err := selfSigned()
	if err != nil {
		return nil, "", err
	}
	pairFile, rules := filepath.Join(dir, "server.pem"), filepath.Join(dir, "hba.conf")
	for file, text := range map[string][]byte{pairFile: pair, rules: []byte("local all all trust\nhostssl all all all scram-sha-256\n")} {
		if err := writeForPostgres(file, text); err != nil {
			return nil, "", err
		}
	}
	db, err = startPostgres(ctx, dir, fmt.Sprint(free.Addr().(*net.TCPAddr).Port), database, log,
		"--listen_addresses=127.0.0.1", "--hba_file="+rules, "--ssl=on", "--ssl_cert_file="+pairFile, "--ssl_key_file="+pairFile)
	return db, free.Addr().String(), err
}

func writeForPostgres(file string, text []byte) error {
	if err := os.WriteFile(file, text, 0o600); err != nil {
		return err
	}
	_, err := postgresCredential(file)
	return err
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
