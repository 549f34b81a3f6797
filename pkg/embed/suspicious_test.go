package embed

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/net/listen"
	"github.com/keelson-io/keelson/internal/testaid"
)

func TestPeerAutoTLSWithCA(t *testing.T) {
	t.Parallel()
	ca, _, err := listen.SelfSigned(filepath.Join(testaid.ShortDir(t), "ca"), "machine", nil, 1)
	testaid.Must(t, err)
	for _, file := range []string{"", ca} {
		cfg := Fixture.Config(testaid.ShortDir(t), 1, 1)
		cfg.Cluster.InitialCluster = strings.Replace(cfg.Cluster.InitialCluster, "unix:", "unixs:", 1)
		cfg.Cluster.PeerTLS.Auto, cfg.Cluster.PeerTLS.TrustedCAFile = true, file
		s, hook := start(t, cfg)
		awaitReady(t, s)
		if warned := testaid.HasLine(hook, "--peer-auto-tls makes a self-signed"); warned != (file != "") {
			t.Errorf("with the CA file %q: warning: %t", file, warned)
		}
	}
}

func TestJWTKeyOnWrongCurve(t *testing.T) {
	t.Parallel()
	key, err := ecdsa.GenerateKey(elliptic.P384(), rand.Reader)
	testaid.Must(t, err)
	private, err := x509.MarshalPKCS8PrivateKey(key)
	testaid.Must(t, err)
	public, err := x509.MarshalPKIXPublicKey(key.Public())
	testaid.Must(t, err)
	for option, der := range map[string][]byte{"priv-key": private, "pub-key": public} {
		file := filepath.Join(testaid.ShortDir(t), "key")
		testaid.Must(t, os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "KEY", Bytes: der}), 0o600))
		for method, warns := range map[string]bool{"ES256": true, "ES384": false} {
			_, hook := start(t, Config{AuthToken: "jwt,sign-method=" + method + "," + option + "=" + file})
			if testaid.HasLine(hook, "does not suit its sign-method") != warns {
				t.Errorf("%s with a P-384 %s: want a warning: %t", method, option, warns)
			}
		}
	}
}
