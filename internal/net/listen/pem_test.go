package listen

import (
	"bytes"
	"crypto/tls"
	"encoding/base64"
	"encoding/pem"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/testaid/certtest"
)

// certFiles are those of a test, by what is in them.
type certFiles struct {
	t   *testing.T
	dir string
}

func (f certFiles) path(name string) string { return filepath.Join(f.dir, name) }

func (f certFiles) read(name string) []byte {
	f.t.Helper()
	text, err := os.ReadFile(f.path(name))
	if err != nil {
		f.t.Fatal(err)
	}
	return text
}

func (f certFiles) write(name string, text []byte) string {
	f.t.Helper()
	if err := os.WriteFile(f.path(name), text, 0o600); err != nil {
		f.t.Fatal(err)
	}
	return f.path(name)
}

func (f certFiles) der(name string) []byte {
	block, _ := pem.Decode(f.read(name))
	return block.Bytes
}

func TestUnusableFiles(t *testing.T) {
	ca, f := certtest.New(t), certFiles{t, t.TempDir()}
	ca.Issue(t, f.dir, "a")
	ca.Issue(t, f.dir, "b")
	ca.Write(t, f.path("ca.crt"))
	cert, key := f.path("a.crt"), f.path("a.key")
	utf16 := []byte("\xff\xfe")
	for _, b := range f.read("a.crt") {
		utf16 = append(utf16, b, 0)
	}
	as := func(kind, headers string) []byte {
		return []byte("-----BEGIN " + kind + "-----\n" + headers + base64.StdEncoding.EncodeToString(f.der("a.crt")) + "\n-----END " + kind + "-----\n")
	}
	for _, tt := range []struct {
		name  string
		files TLSFiles
		want  string
	}{
		{"none", TLSFiles{}, "set --cert-file and --key-file"},
		{"no key", TLSFiles{CertFile: cert}, "set --cert-file and --key-file"},
		{"missing", TLSFiles{CertFile: f.path("c.crt"), KeyFile: key}, "c.crt: no such file"},
		{"another's key", TLSFiles{CertFile: cert, KeyFile: f.path("b.key")}, "openssl pkey -pubout -in " + f.path("b.key")},
		{"swapped", TLSFiles{CertFile: key, KeyFile: cert}, "swap them"},
		{"CA first", TLSFiles{CertFile: f.write("chain", append(f.read("ca.crt"), f.read("a.crt")...)), KeyFile: key}, "put its certificate first"},
		{"two keys", TLSFiles{CertFile: key, KeyFile: key}, "a.key has no certificate; it has: PRIVATE KEY"},
		{"two certificates", TLSFiles{CertFile: cert, KeyFile: cert}, "a.crt has no private key; it has: CERTIFICATE"},
		{"encrypted", TLSFiles{CertFile: cert, KeyFile: f.write("encrypted", as("ENCRYPTED PRIVATE KEY", ""))}, "openssl pkey -in " + f.path("encrypted") + " -out"},
		{"encrypted by an old OpenSSL", TLSFiles{CertFile: cert, KeyFile: f.write("old", as("EC PRIVATE KEY", "Proc-Type: 4,ENCRYPTED\nDEK-Info: AES-128-CBC,00\n\n"))}, "openssl pkey -in " + f.path("old") + " -out"},
		{"certificate in DER", TLSFiles{CertFile: f.write("a.der", f.der("a.crt")), KeyFile: key}, "openssl x509 -inform der -in " + f.path("a.der")},
		{"key in DER", TLSFiles{CertFile: cert, KeyFile: f.write("key.der", f.der("a.key"))}, "openssl pkey -inform der -in " + f.path("key.der")},
		{"PKCS #12", TLSFiles{CertFile: f.write("a.pfx", []byte("\x30\x82\x01\x00\x02\x01\x03")), KeyFile: key}, "openssl pkcs12"},
		{"UTF-16", TLSFiles{CertFile: f.write("utf16", utf16), KeyFile: key}, "iconv -f UTF-16"},
		{"from a Secret", TLSFiles{CertFile: f.write("secret", []byte(base64.StdEncoding.EncodeToString(f.read("a.crt")))), KeyFile: key}, "base64 -d"},
		{"request", TLSFiles{CertFile: f.write("csr", as("CERTIFICATE REQUEST", "")), KeyFile: key}, "the certificate that the CA has issued"},
		{"empty", TLSFiles{CertFile: f.write("empty", nil), KeyFile: key}, "is empty"},
		{"text", TLSFiles{CertFile: f.write("text", []byte("hello")), KeyFile: key}, "the line -----BEGIN CERTIFICATE-----"},
		{"half", TLSFiles{CertFile: f.write("half", f.read("a.crt")[:200]), KeyFile: key}, "cut off"},
		{"no CA", TLSFiles{CertFile: cert, KeyFile: key, TrustedCAFile: key}, "a.key has no CA certificate"},
		{"CA in DER", TLSFiles{CertFile: cert, KeyFile: key, TrustedCAFile: f.write("ca.der", f.der("ca.crt"))}, "openssl x509 -inform der"},
		{"damaged CA", TLSFiles{CertFile: cert, KeyFile: key, TrustedCAFile: f.write("damaged", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: f.der("a.key")}))}, "damaged: x509: "},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if _, err := LoadCerts(tt.files, logrus.NewEntry(logrus.New())); err == nil || !strings.Contains(err.Error(), tt.want) {
				t.Errorf("got %v, want it to say %q", err, tt.want)
			}
		})
	}

	// What editors do to text changes nothing. Go itself passes over a certificate
	// behind a byte-order mark.
	crlf := func(text []byte) []byte { return bytes.ReplaceAll(text, []byte("\n"), []byte("\r\n")) }
	marked := func(text []byte) []byte { return append([]byte("\xef\xbb\xbf"), text...) }
	for name, edit := range map[string]func([]byte) []byte{"CRLF": crlf, "BOM": marked} {
		certs := loadCerts(t, TLSFiles{
			CertFile: f.write("edited.crt", edit(f.read("a.crt"))), KeyFile: f.write("edited.key", edit(f.read("a.key"))),
			TrustedCAFile: f.write("edited.ca", edit(f.read("ca.crt"))),
		})
		client := &tls.Config{RootCAs: ca.Pool(), Certificates: []tls.Certificate{ca.Issue(t, t.TempDir(), "client")}, MinVersion: tls.VersionTLS12}
		if _, clientErr, serverErr := shake(t, certs, client); clientErr != nil || serverErr != nil {
			t.Errorf("%s: client: %v; server: %v", name, clientErr, serverErr)
		}
	}
}
