package libpq

import (
	"os"
	"path/filepath"
	"testing"
)

// TestAddressBesideSocket: hostaddr means TCP, so sslmode applies although the host is a directory.
func TestAddressBesideSocket(t *testing.T) {
	passfile := filepath.Join(t.TempDir(), "pass")
	if err := os.WriteFile(passfile, []byte("/run/db:*:*:*:secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PGHOST", "/run/db")
	for _, mode := range []string{"require", "verify-full"} {
		c := config(t, "postgres://u@/d?hostaddr=127.0.0.1&sslmode="+mode+"&passfile="+passfile)
		if c.Host != "127.0.0.1" || c.TLSConfig == nil || len(c.Fallbacks) > 0 || c.Password != "secret" {
			t.Errorf("%s: host %s, TLS %t, %d fallbacks, password %q", mode, c.Host, c.TLSConfig != nil, len(c.Fallbacks), c.Password)
		}
	}
}
