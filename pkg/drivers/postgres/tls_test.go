package postgres_test

import (
	"context"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/keelson-io/keelson/internal/storage/libpq"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/certtest"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/servertest"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/drivers/postgres"
)

// startTLS starts a server with TLS on a port of 127.0.0.1, with a certificate for that
// address, and returns the port.
func startTLS(t *testing.T, ca *certtest.Authority) (db *pgtest.Server, port string) {
	t.Helper()
	port = servertest.FreePort(t)
	db = pgtest.ForTest(t, "listen_addresses=127.0.0.1", "port="+port)
	ca.Issue(t, db.Dir(), "server")
	certificate, key := filepath.Join(db.Dir(), "server.crt"), filepath.Join(db.Dir(), "server.key")
	c, err := pgx.Connect(context.Background(), db.URL("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close(context.Background())
	for _, file := range []string{certificate, key} {
		if err := db.Own(file); err != nil {
			t.Fatal(err)
		}
	}
	for _, sql := range []string{
		"ALTER SYSTEM SET ssl_cert_file = '" + certificate + "'", "ALTER SYSTEM SET ssl_key_file = '" + key + "'",
		"ALTER SYSTEM SET ssl = on", "SELECT pg_reload_conf()",
	} {
		if _, err := c.Exec(context.Background(), sql); err != nil {
			t.Fatal(err)
		}
	}
	return db, port
}

// TestTLS connects with the usual parameters and a password that is not in the URL. It
// refuses a server with the wrong certificate.
func TestTLS(t *testing.T) {
	tier.Full(t)
	ca, other, dir := certtest.New(t), certtest.New(t), t.TempDir()
	_, port := startTLS(t, ca)
	file := func(name string) string { return filepath.Join(dir, name) }
	ca.Write(t, file("ca.crt"))
	other.Write(t, file("other.crt"))
	write := func(name, text string) {
		if err := os.WriteFile(file(name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("pass", fmt.Sprintf("*:%s:postgres:%s:%s\n", port, pgtest.User, pgtest.Password))
	write("service", fmt.Sprintf("[keelson]\nhost=127.0.0.1\nport=%s\ndbname=postgres\nuser=%s\nsslmode=verify-full\nsslrootcert=%s\n",
		port, pgtest.User, file("ca.crt")))
	t.Setenv("PGPASSFILE", file("pass"))
	t.Setenv("PGSERVICEFILE", file("service"))
	at := func(host, params string) string {
		return fmt.Sprintf("postgres://%s@%s:%s/postgres?%s", pgtest.User, host, port, params)
	}
	open := func(url string, timeout time.Duration) error {
		log, err := postgres.Open(context.Background(), postgres.Options{URL: url, Timeout: timeout, Logger: sharedtest.Quiet()})
		if err == nil {
			err = log.Close()
		}
		return err
	}
	// The server may take a moment to load its certificate.
	good := at("127.0.0.1", "sslmode=verify-full&sslrootcert="+file("ca.crt"))
	for deadline := time.Now().Add(10 * time.Second); ; {
		err := open(good, time.Second)
		if err == nil {
			break
		}
		if time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
	if err := open("postgres:///?service=keelson", 5*time.Second); err != nil {
		t.Errorf("by the service file: %v", err)
	}
	for name, tt := range map[string]struct{ url, want string }{
		"another authority": {at("127.0.0.1", "sslmode=verify-full&sslrootcert="+file("other.crt")), "x509"},
		"another host":      {at("localhost", "sslmode=verify-full&sslrootcert="+file("ca.crt")), "x509"},
		"no authority":      {at("127.0.0.1", "sslmode=verify-full&sslrootcert="+file("none.crt")), "none.crt"},
		"wrong password":    {strings.Replace(good, "@", ":secret@", 1), "password authentication failed"},
	} {
		if err := open(tt.url, 2*time.Second); err == nil || !strings.Contains(err.Error(), tt.want) ||
			strings.Contains(err.Error(), pgtest.Password) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: %v, want %s, and no password", name, err, tt.want)
		}
	}
}

// TestClientCertificate logs in with a certificate, which every connection must present, to whichever host.
func TestClientCertificate(t *testing.T) {
	tier.Gate(t)
	ca, home := certtest.New(t), t.TempDir()
	db, port := startTLS(t, ca)
	ca.Write(t, filepath.Join(db.Dir(), "ca.crt"))
	testaid.Must(t, db.Own(filepath.Join(db.Dir(), "ca.crt")))
	testaid.Must(t, db.Stop())
	for name, text := range map[string]string{
		"pg_hba.conf":     "local all all trust\nhostssl all all samehost trust clientcert=verify-ca\n",
		"postgresql.conf": "ssl_ca_file = '" + filepath.Join(db.Dir(), "ca.crt") + "'\n",
	} {
		testaid.Must(t, os.WriteFile(filepath.Join(db.Dir(), "data", name), []byte(text), 0o600))
	}
	testaid.Must(t, db.Start())

	dir := filepath.Join(home, ".postgresql")
	testaid.Must(t, os.Mkdir(dir, 0o700))
	ca.Issue(t, dir, "postgresql")
	cert, key, encrypted := filepath.Join(dir, "postgresql.crt"), filepath.Join(dir, "postgresql.key"), filepath.Join(dir, "encrypted.key")
	text, err := os.ReadFile(key)
	testaid.Must(t, err)
	block, _ := pem.Decode(text)
	block, err = x509.EncryptPEMBlock(rand.Reader, block.Type, block.Bytes, []byte("word"), x509.PEMCipherAES256) //nolint:staticcheck // libpq's format
	testaid.Must(t, err)
	testaid.Must(t, os.WriteFile(encrypted, pem.EncodeToMemory(block), 0o600))

	for _, tt := range []struct {
		home, params string
		accepted     bool
	}{
		{dir, "", false},
		{dir, "&sslcert=" + cert + "&sslkey=" + key, true},
		{dir, "&sslcert=" + cert + "&sslkey=" + encrypted + "&sslpassword=word", true},
		{home, "", true},
		{home, "&sslcertmode=require", true},
		{home, "&sslcertmode=disable", false},
	} {
		t.Setenv("HOME", tt.home)
		url := fmt.Sprintf("postgres://%s@%%2Fnone:1,127.0.0.1:%s/postgres?sslmode=require%s", pgtest.User, port, tt.params)
		parsed, err := libpq.Parse(url)
		testaid.Must(t, err)
		config, err := parsed.Config()
		testaid.Must(t, err)
		conn, err := pgx.ConnectConfig(t.Context(), config)
		if (err == nil) != tt.accepted {
			t.Fatalf("with HOME=%s and %q: %v", tt.home, tt.params, err)
		}
		if !tt.accepted {
			continue
		}
		testaid.Must(t, conn.Close(t.Context()))
		log, err := postgres.Open(t.Context(), postgres.Options{URL: url, Logger: sharedtest.Quiet()})
		testaid.Must(t, err)
		testaid.Must(t, log.Close())
	}
}
