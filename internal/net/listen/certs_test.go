package listen

import (
	"bytes"
	"crypto/tls"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sirupsen/logrus"
	"github.com/sirupsen/logrus/hooks/test"

	"github.com/keelson-io/keelson/internal/testaid/certtest"
)

func loadCerts(t *testing.T, files TLSFiles) *Certs {
	t.Helper()
	certs, err := LoadCerts(files, logrus.NewEntry(logrus.New()))
	if err != nil {
		t.Fatal(err)
	}
	return certs
}

// shake makes a handshake with the server's configuration and returns what
// the server showed and how each side ended.
func shake(t *testing.T, certs *Certs, client *tls.Config) (state tls.ConnectionState, clientErr, serverErr error) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	done := make(chan error, 1)
	go func() {
		conn, err := l.Accept()
		if err != nil {
			done <- err
			return
		}
		defer func() { _ = conn.Close() }()
		s := tls.Server(conn, certs.config(func(*tls.ClientHelloInfo) {}))
		done <- s.Handshake()
	}()
	conn, clientErr := tls.Dial("tcp", l.Addr().String(), client)
	serverErr = <-done
	if clientErr == nil {
		state = conn.ConnectionState()
		_ = conn.Close()
	}
	return state, clientErr, serverErr
}

func TestCertificatesFollowTheirFiles(t *testing.T) {
	ca, dir := certtest.New(t), t.TempDir()
	ca.Issue(t, dir, "server")
	logger, hook := test.NewNullLogger()
	certs, err := LoadCerts(TLSFiles{CertFile: filepath.Join(dir, "server.crt"), KeyFile: filepath.Join(dir, "server.key")}, logrus.NewEntry(logger))
	if err != nil {
		t.Fatal(err)
	}
	client := &tls.Config{RootCAs: ca.Pool(), MinVersion: tls.VersionTLS12}
	serial := func() int64 {
		t.Helper()
		state, clientErr, serverErr := shake(t, certs, client)
		if err := errors.Join(clientErr, serverErr); err != nil {
			t.Fatal(err)
		}
		return state.PeerCertificates[0].SerialNumber.Int64()
	}
	first := serial()

	ca.Issue(t, dir, "server")
	if got := serial(); got != first+1 {
		t.Errorf("after the change: serial %d, want %d", got, first+1)
	}

	certtest.WritePEM(t, filepath.Join(dir, "server.key"), "PRIVATE KEY", []byte("broken"))
	hook.Reset()
	for range 2 {
		if got := serial(); got != first+1 {
			t.Errorf("with a broken key: serial %d, want %d as before", got, first+1)
		}
	}
	if n := len(hook.AllEntries()); n != 1 || hook.LastEntry().Level != logrus.WarnLevel {
		t.Errorf("one bad change is worth one warning; got %d lines, last %v", n, hook.LastEntry())
	}

	if err := os.Remove(filepath.Join(dir, "server.key")); err != nil {
		t.Fatal(err)
	}
	if got := serial(); got != first+1 {
		t.Errorf("with no key: serial %d, want %d as before", got, first+1)
	}
	ca.Issue(t, dir, "server")
	if got := serial(); got != first+2 {
		t.Errorf("after the repair: serial %d, want %d", got, first+2)
	}
}

func TestClientCertificates(t *testing.T) {
	ca, other, dir := certtest.New(t), certtest.New(t), t.TempDir()
	ca.Issue(t, dir, "server")
	good := ca.Issue(t, dir, "apiserver")
	stranger := other.Issue(t, dir, "apiserver2")
	bundle := filepath.Join(dir, "ca.crt")
	ca.Write(t, bundle)
	files := TLSFiles{CertFile: filepath.Join(dir, "server.crt"), KeyFile: filepath.Join(dir, "server.key"), TrustedCAFile: bundle}
	certs := loadCerts(t, files)
	config := func(certificates ...tls.Certificate) *tls.Config {
		return &tls.Config{RootCAs: ca.Pool(), Certificates: certificates, MinVersion: tls.VersionTLS12}
	}

	if _, _, err := shake(t, certs, config(good)); err != nil {
		t.Errorf("a good certificate: %v", err)
	}
	if _, _, err := shake(t, certs, config()); err == nil {
		t.Error("no certificate was let in")
	}
	if _, _, err := shake(t, certs, config(stranger)); err == nil {
		t.Error("another authority's certificate was let in")
	}

	other.Write(t, bundle)
	if _, _, err := shake(t, certs, config(stranger)); err != nil {
		t.Errorf("after the CA file changed: %v", err)
	}
	if _, _, err := shake(t, certs, config(good)); err == nil {
		t.Error("the old authority's certificate was let in after the CA file changed")
	}

	ca.Write(t, bundle)
	files.AllowedHostnames = []string{"apiserver"}
	if _, _, err := shake(t, loadCerts(t, files), config(good)); err != nil {
		t.Errorf("an allowed host name: %v", err)
	}
	files.AllowedHostnames = []string{"scheduler"}
	if _, _, err := shake(t, loadCerts(t, files), config(good)); err == nil || !strings.Contains(err.Error(), "scheduler") {
		t.Errorf("a host name that is not allowed: %v", err)
	}
}

// sameSizeAndTime makes files look as they do where every file has one time, with
// the size of the largest.
func sameSizeAndTime(t *testing.T, paths ...string) {
	t.Helper()
	const size = 2000
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err == nil {
			err = os.WriteFile(path, append(text, bytes.Repeat([]byte("\n"), size-len(text))...), 0o600)
		}
		if err := errors.Join(err, os.Chtimes(path, time.Unix(1, 0), time.Unix(1, 0))); err != nil {
			t.Fatal(err)
		}
	}
}

// Nix, OSTree and cp -p give a renewed file the time of the old one.
func TestRenewedWithTheSameSizeAndTime(t *testing.T) {
	old, renewed, dir := certtest.New(t), certtest.New(t), t.TempDir()
	cert, key, bundle := filepath.Join(dir, "server.crt"), filepath.Join(dir, "server.key"), filepath.Join(dir, "ca.crt")
	install := func(ca *certtest.Authority) {
		ca.Issue(t, dir, "server")
		ca.Write(t, bundle)
		sameSizeAndTime(t, cert, key, bundle)
	}
	install(old)
	certs := loadCerts(t, TLSFiles{CertFile: cert, KeyFile: key, TrustedCAFile: bundle})
	for _, ca := range []*certtest.Authority{old, renewed, old} {
		install(ca)
		client := &tls.Config{RootCAs: ca.Pool(), Certificates: []tls.Certificate{ca.Issue(t, t.TempDir(), "client")}, MinVersion: tls.VersionTLS12}
		if _, clientErr, serverErr := shake(t, certs, client); clientErr != nil || serverErr != nil {
			t.Fatalf("client: %v; server: %v", clientErr, serverErr)
		}
		if !certs.Client().RootCAs.Equal(ca.Pool()) {
			t.Error("a connection to others trusts another CA than the file's")
		}
	}
}

// A renewal is not done at once: whoever connects meanwhile meets the old files.
func TestHalfWrittenFiles(t *testing.T) {
	ca, other, dir, fresh := certtest.New(t), certtest.New(t), t.TempDir(), t.TempDir()
	path := func(name string) string { return filepath.Join(dir, name) }
	read := func(path string) []byte {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	ca.Issue(t, dir, "server")
	ca.Write(t, path("ca.crt"))
	other.Write(t, path("other.crt"))
	both := append(read(path("other.crt")), read(path("ca.crt"))...)
	ca.Issue(t, fresh, "server")
	newCert, newKey := read(filepath.Join(fresh, "server.crt")), read(filepath.Join(fresh, "server.key"))
	logger, hook := test.NewNullLogger()
	certs, err := LoadCerts(TLSFiles{CertFile: path("server.crt"), KeyFile: path("server.key"), TrustedCAFile: path("ca.crt")}, logrus.NewEntry(logger))
	if err != nil {
		t.Fatal(err)
	}
	client := &tls.Config{RootCAs: ca.Pool(), Certificates: []tls.Certificate{ca.Issue(t, t.TempDir(), "client")}, MinVersion: tls.VersionTLS12}
	serial := func() int64 {
		t.Helper()
		state, clientErr, serverErr := shake(t, certs, client)
		if err := errors.Join(clientErr, serverErr); err != nil {
			t.Fatal(err)
		}
		return state.PeerCertificates[0].SerialNumber.Int64()
	}
	old := serial()
	for _, step := range []struct {
		file string
		text []byte
		want int64
	}{
		{"server.crt", nil, old},
		{"server.crt", newCert[:300], old},
		{"server.crt", newCert, old},
		{"server.key", newKey[:100], old},
		{"server.key", newKey, old + 1},
		{"ca.crt", both[:len(both)-100], old + 1}, // the CA of the client is cut off
		{"ca.crt", both, old + 1},
	} {
		if err := os.WriteFile(path(step.file), step.text, 0o600); err != nil {
			t.Fatal(err)
		}
		if got := serial(); got != step.want {
			t.Errorf("%s has %d bytes: serial %d, want %d", step.file, len(step.text), got, step.want)
		}
	}
	var said []string
	for _, entry := range hook.AllEntries() {
		said = append(said, entry.Level.String())
	}
	if want := []string{"warning", "info", "warning", "info"}; !slices.Equal(said, want) {
		t.Errorf("each renewal is worth one warning and its success: got %v", said)
	}
}

// TestRenewedBesideDamage: what could not be used of a CA file at the start keeps no
// renewed certificate out.
func TestRenewedBesideDamage(t *testing.T) {
	ca, dir := certtest.New(t), t.TempDir()
	cert, key, bundle := filepath.Join(dir, "server.crt"), filepath.Join(dir, "server.key"), filepath.Join(dir, "ca.crt")
	ca.Issue(t, dir, "server")
	ca.Write(t, bundle)
	text, err := os.ReadFile(bundle)
	if err == nil {
		err = os.WriteFile(bundle, append(text, text[:len(text)/2]...), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	certs := loadCerts(t, TLSFiles{CertFile: cert, KeyFile: key, TrustedCAFile: bundle})
	renewed := ca.Issue(t, dir, "server")
	if err := certs.Check(); err != nil || !certs.newest().Certificates[0].Leaf.Equal(renewed.Leaf) {
		t.Errorf("the old one is in use: %v", err)
	}
}

// TestClientConfig: a command that runs for long shows the certificate that is in its
// files when it connects.
func TestClientConfig(t *testing.T) {
	old, ca, dir := certtest.New(t), certtest.New(t), t.TempDir()
	path := func(name string) string { return filepath.Join(dir, name) }
	ca.Issue(t, dir, "server")
	ca.Write(t, path("ca.crt"))
	certs := loadCerts(t, TLSFiles{CertFile: path("server.crt"), KeyFile: path("server.key"), TrustedCAFile: path("ca.crt")})
	old.Issue(t, dir, "client")
	client, err := ClientConfig(TLSFiles{CertFile: path("client.crt"), KeyFile: path("client.key"), TrustedCAFile: path("ca.crt")})
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := shake(t, certs, client); err == nil {
		t.Error("another authority's certificate was let in")
	}
	ca.Issue(t, dir, "client")
	if err := os.WriteFile(path("ca.crt"), nil, 0o600); err != nil { // read at the start only
		t.Fatal(err)
	}
	if _, clientErr, serverErr := shake(t, certs, client); clientErr != nil || serverErr != nil {
		t.Errorf("with the renewed certificate: client: %v; server: %v", clientErr, serverErr)
	}
	for _, files := range []TLSFiles{{CertFile: path("client.crt")}, {KeyFile: path("client.key")}, {CertFile: path("client.key"), KeyFile: path("client.crt")}, {TrustedCAFile: path("ca.crt")}} {
		if config, err := ClientConfig(files); err == nil {
			t.Errorf("%+v: %+v", files, config)
		}
	}
}
