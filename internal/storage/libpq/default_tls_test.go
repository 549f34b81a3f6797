package libpq

import (
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
)

// TestTLSByDefault lists the URLs that may fall back to plain text.
func TestTLSByDefault(t *testing.T) {
	t.Setenv("PGSSLMODE", "")
	for url, want := range map[string]bool{
		"db.example/k":                    false,
		"10.0.0.1/k":                      false,
		"10.0.0.1/k?sslmode=":             false,
		"localhost/k?hostaddr=10.0.0.1":   false,
		"db.example/k?sslmode=prefer":     true,
		"db.example/k?sslmode=disable":    true,
		"db.example/k?hostaddr=127.0.0.1": true,
		"localhost/k":                     true,
		"[::1]/k":                         true,
		"/k?host=/run/postgresql":         true,
		"127.0.0.1,db.example/k":          false,
	} {
		u, err := Parse("postgres://k@" + url)
		testaid.Must(t, err)
		c, err := u.Config()
		testaid.Must(t, err)
		last := c.TLSConfig
		for _, f := range c.Fallbacks {
			last = f.TLSConfig
		}
		if (last == nil) != want {
			t.Errorf("%s: plain text is allowed: %v, want %v", url, last == nil, want)
		}
	}
	u, err := Parse("postgres://k@db.example/k?sslmode=verify-full&sslrootcert=")
	testaid.Must(t, err)
	if _, err := u.Config(); err == nil {
		t.Error("an empty CA is accepted")
	}
}
