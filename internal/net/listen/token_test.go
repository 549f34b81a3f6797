package listen

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/sirupsen/logrus"
)

func TestTokenAsFileName(t *testing.T) {
	const a, b = "q3Zk8Lw1Xv7Rt5Yb2Nc9", "Hs4Jd6Fg0Pm+UeAiOoKxW1E="
	dir := t.TempDir()
	for _, name := range []string{a + b, a + "/" + b, "/" + a + b, "./" + a + b, a + b + "/", a + "." + b, a + b + "\n" + b + "/" + a, dir + "/" + a + b, dir + "/" + a + "/" + b} {
		_, err := LoadCerts(TLSFiles{TokenFile: name}, nil)
		if !errors.Is(err, fs.ErrNotExist) || strings.Contains(err.Error(), a) || strings.Contains(err.Error(), b) {
			t.Errorf("%q: %v", name, err)
		}
	}
	for _, name := range []string{"token", filepath.Join(dir, "token")} {
		if _, err := LoadCerts(TLSFiles{TokenFile: name}, nil); !errors.Is(err, fs.ErrNotExist) || !strings.Contains(err.Error(), "open "+name) {
			t.Errorf("%q: %v", name, err)
		}
	}
}

func TestTokenFileBecomesDirectory(t *testing.T) {
	name := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(name, []byte("q3Zk8Lw1Xv7Rt5Yb2Nc9Hs4Jd6Fg0Pm+UeAiOoKxW1E="), 0o600); err != nil {
		t.Fatal(err)
	}
	c, err := LoadCerts(TLSFiles{TokenFile: name}, logrus.NewEntry(logrus.New()))
	if err = errors.Join(err, os.Remove(name), os.Mkdir(name, 0o700)); err != nil {
		t.Fatal(err)
	}
	if err := c.Check(); !errors.Is(err, syscall.EISDIR) {
		t.Errorf("Check: %v", err)
	}
}

// A cluster may already run with such a token, so it is not refused.
func TestWarningOfReferenceAsToken(t *testing.T) {
	name := filepath.Join(t.TempDir(), "token")
	for token, want := range map[string]bool{
		"<path:secret/data/keelson/cluster#token>":     true,
		"op://infrastructure/keelson/cluster-token":    true,
		"vault:secret/data/keelson/cluster#token":      true,
		"${KEELSON_CLUSTER_TOKEN:?missing}":            true,
		"${{secrets.KEELSON_CLUSTER_TOKEN}}":           true,
		"$keelson_cluster_token_for_production":        true,
		"/run/secrets/keelson-cluster-token":           true,
		"/3Zk8Lw1Xv7Rt5Yb/Nc9Hs4Jd6Fg0Pm+UeAiOoKxW1E=": false,
	} {
		if err := os.WriteFile(name, []byte(token), 0o600); err != nil {
			t.Fatal(err)
		}
		var said strings.Builder
		log := logrus.New()
		log.SetOutput(&said)
		_, err := LoadCerts(TLSFiles{TokenFile: name}, logrus.NewEntry(log))
		if err != nil || strings.Contains(said.String(), "reference") != want || strings.Contains(said.String(), token) {
			t.Errorf("%s: %v, logged %q", token, err, said.String())
		}
	}
}
