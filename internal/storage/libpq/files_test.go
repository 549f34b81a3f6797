package libpq

import (
	"crypto/tls"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/keelson-io/keelson/internal/testaid/certtest"
)

func config(t *testing.T, text string) *pgx.ConnConfig {
	t.Helper()
	u, err := Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	c, err := u.Config()
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// TestRenewedFiles: each Config uses the present content of the files.
func TestRenewedFiles(t *testing.T) {
	dir := t.TempDir()
	file := func(name string) string { return filepath.Join(dir, name) }
	write := func(name, text string) {
		if err := os.WriteFile(file(name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PGSERVICEFILE", file("services"))
	u, err := Parse("postgres:///?service=db&sslmode=verify-full&sslrootcert=" + file("ca.crt") + "&sslcert=" + file("me.crt") + "&sslkey=" + file("me.key"))
	if err != nil {
		t.Fatal(err)
	}
	for _, word := range []string{"first", "second"} {
		ca := certtest.New(t)
		ca.Write(t, file("ca.crt"))
		me := ca.Issue(t, dir, "me")
		write("services", "[db]\nhost="+word+"\nuser="+word+"\npassword="+word+"\n")
		c, err := u.Config()
		if err != nil {
			t.Fatal(err)
		}
		if c.Host != word || c.User != word || c.Password != word || !c.TLSConfig.RootCAs.Equal(ca.Pool()) ||
			string(c.TLSConfig.Certificates[0].Certificate[0]) != string(me.Certificate[0]) {
			t.Errorf("%s: %s as %s with %s, or other certificates", word, c.Host, c.User, c.Password)
		}
	}
}

// TestPasswordFile: a password file has a password, with or without a newline.
func TestPasswordFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "password")
	for _, pair := range [][2]string{
		{"secret", "secret"}, {"secret\n", "secret"}, {"secret\r\n", "secret"}, {" s e\tc \n", " s e\tc "}, {"a:b:c:d:e\n", "a:b:c:d:e"},
		{"", ""}, {"\n", ""}, {"two\nlines\n", ""},
	} {
		text, want := pair[0], pair[1]
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := readPassword(path); got != want || (err == nil) != (want != "") || err != nil && strings.Contains(err.Error(), "lines\n") {
			t.Errorf("%q: %q, %v", text, got, err)
		}
	}
	if err := os.WriteFile(path, []byte("\ufefffrom the file\n\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PGPASSWORD", "from the environment")
	if c := config(t, "postgres://u@h/d?sslmode=disable&password_file="+path); c.Password != "from the file" {
		t.Errorf("the password is %s", c.Password)
	}
}

// TestTLS: servers with revoked certificates or old versions of TLS are refused.
func TestTLS(t *testing.T) {
	dir := t.TempDir()
	ca, crl := certtest.New(t), filepath.Join(dir, "ca.crl")
	good, revoked := ca.Issue(t, dir, "db"), ca.Issue(t, dir, "db")
	ca.Write(t, filepath.Join(dir, "ca.crt"))
	if err := os.Mkdir(filepath.Join(dir, "..data"), 0o700); err != nil { // as in a mounted Secret
		t.Fatal(err)
	}
	if _, err := (settings{"sslcrldir": dir}).revocations(); err == nil {
		t.Error("a directory with only other files is accepted")
	}
	handshake := func(params string, certificate tls.Certificate, newest uint16) error {
		t.Helper()
		c := config(t, "postgres://u:p@db/d?sslrootcert="+filepath.Join(dir, "ca.crt")+"&"+params)
		l, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{certificate}, MaxVersion: newest})
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		go func() {
			if s, err := l.Accept(); err == nil {
				_ = s.(*tls.Conn).Handshake() // the client reports the error
				_ = s.Close()
			}
		}()
		client, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		return tls.Client(client, c.TLSConfig).Handshake()
	}
	for _, tt := range []struct {
		params      string
		certificate tls.Certificate
		lists       time.Duration // how long the list is valid
		newest      uint16
		want        string
	}{
		{"sslmode=verify-full", revoked, time.Hour, 0, ""}, // no revocation list is set
		{"sslmode=verify-full&sslcrl=" + crl, good, time.Hour, 0, ""},
		{"sslmode=verify-ca&sslcrl=" + crl, good, time.Hour, 0, ""},
		{"sslmode=verify-full&sslcrl=" + crl, revoked, time.Hour, 0, "revoked"},
		{"sslmode=verify-ca&sslcrl=" + crl, revoked, time.Hour, 0, "revoked"},
		{"sslmode=require&sslcrl=" + crl, revoked, time.Hour, 0, "revoked"}, // means verify-ca if there is a CA
		{"sslmode=verify-full&sslcrldir=" + dir, good, time.Hour, 0, ""},
		{"sslmode=verify-full&sslcrldir=" + dir, revoked, time.Hour, 0, "revoked"},
		{"sslmode=verify-full&sslcrl=" + crl, good, -time.Minute, 0, "no list in force"},
		{"sslmode=verify-full&ssl_min_protocol_version=TLSv1.3", good, time.Hour, 0, ""},
		{"sslmode=verify-full&ssl_min_protocol_version=TLSv1.3", good, time.Hour, tls.VersionTLS12, "protocol version"},
		{"sslmode=require&ssl_max_protocol_version=TLSv1.2", good, time.Hour, 0, ""},
	} {
		ca.Revoke(t, crl, time.Now().Add(tt.lists), revoked)
		err := handshake(tt.params, tt.certificate, tt.newest)
		if (err == nil) != (tt.want == "") || err != nil && !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: %v, want %q", tt.params, err, tt.want)
		}
	}
}
