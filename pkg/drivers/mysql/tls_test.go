package mysql_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/certtest"
	"github.com/keelson-io/keelson/internal/testaid/mytest"
	"github.com/keelson-io/keelson/internal/testaid/servertest"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/drivers/mysql"
)

// TestTLS connects with the usual parameters. It refuses a server with the wrong
// certificate.
func TestTLS(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	ca, other, dir := certtest.New(t), certtest.New(t), t.TempDir()
	file := func(name string) string { return filepath.Join(dir, name) }
	ca.Write(t, file("ca.crt"))
	other.Write(t, file("other.crt"))
	certificates, err := os.MkdirTemp("", "keelson-my-tls-") // the server runs as another user
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(certificates) })
	ca.Issue(t, certificates, "server")
	for path, mode := range map[string]os.FileMode{"": 0o755, "server.crt": 0o644, "server.key": 0o644} {
		if err := os.Chmod(filepath.Join(certificates, path), mode); err != nil {
			t.Fatal(err)
		}
	}
	port := servertest.FreePort(t)
	mytest.ForTest(t, "bind-address=127.0.0.1", "port="+port, "skip-name-resolve",
		"ssl-cert="+filepath.Join(certificates, "server.crt"), "ssl-key="+filepath.Join(certificates, "server.key"))
	at := func(host, params string) string {
		return fmt.Sprintf("mysql://%s:%s@%s:%s/d?%s", mytest.User, mytest.Password, host, port, params)
	}
	open := func(url string, timeout time.Duration) error {
		log, err := mysql.Open(context.Background(), mysql.Options{URL: url, Timeout: timeout, Logger: sharedtest.Quiet()})
		if err == nil {
			err = log.Close()
		}
		return err
	}
	for _, params := range []string{"", "ssl-mode=REQUIRED", "ssl-ca=" + file("ca.crt"), "ssl-mode=VERIFY_CA&ssl-ca=" + file("ca.crt"), "tls=skip-verify"} {
		if err := open(at("127.0.0.1", params), time.Minute); err != nil {
			t.Errorf("%s: %v", params, err)
		}
	}
	// A host that does not answer is skipped.
	if err := open(strings.Replace(at("127.0.0.1", ""), "@", "@127.0.0.1:"+servertest.FreePort(t)+",", 1), time.Minute); err != nil {
		t.Errorf("the second of two hosts: %v", err)
	}
	for name, tt := range map[string]struct{ url, want string }{
		"another authority": {at("127.0.0.1", "ssl-ca="+file("other.crt")), "x509"},
		"another chain":     {at("127.0.0.1", "ssl-mode=VERIFY_CA&ssl-ca="+file("other.crt")), "x509"},
		"another host":      {at("localhost", "ssl-ca="+file("ca.crt")), "x509"},
		"no authority":      {at("127.0.0.1", "ssl-ca="+file("none.crt")), "none.crt"},
	} {
		testaid.Eventually(t, name+" fails with "+tt.want, func() bool { // on a busy machine, an attempt may time out first
			err := open(tt.url, 2*time.Second)
			if err == nil || strings.Contains(err.Error(), mytest.Password) {
				t.Fatalf("%s: %v, want %s, and no password", name, err, tt.want)
			}
			return strings.Contains(err.Error(), tt.want)
		})
	}
}
