package libpq

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestServiceMistakes: a repeat is reported, keeps the database, and does not turn TLS off.
func TestServiceMistakes(t *testing.T) {
	const start = "[other]\nsslmode=disable\n[s]\nhost=h\ndbname=d\n"
	for _, tt := range []struct {
		more, database, warning string
		plaintext               bool
	}{
		{"sslmode=require\n#sslmode=disable\nhost = h\n[next]\nhost=x", "d", "", false},
		{"sslmode=require\nsslmode=disable", "d", "values for sslmode;", false},
		{"sslmode=disable\nsslmode=require", "d", "values for sslmode;", false},
		{"sslmode=require\n[s]\nhost=h\ndbname=e", "e", "values for dbname, sslmode;", false},
		{"sslmode=require\n[s]\nhost=x\ndbname=d\nsslmode=disable", "d", "values for host, sslmode;", true},
		{"sslmode=", "d", "", false},
	} {
		file := filepath.Join(t.TempDir(), "services")
		if err := os.WriteFile(file, []byte(start+tt.more), 0o600); err != nil {
			t.Fatal(err)
		}
		at := "postgres://u@/?service=s&servicefile=" + file
		c := config(t, at)
		if plaintext := c.TLSConfig == nil || len(c.Fallbacks) > 0; plaintext != tt.plaintext || c.Database != tt.database {
			t.Errorf("%q: database %s, plaintext %t", tt.more, c.Database, plaintext)
		}
		u, _ := Parse(at) // config has parsed it
		if got := strings.Join(u.Warnings(), "\n"); !strings.Contains(got, tt.warning) || (got == "") != (tt.warning == "") {
			t.Errorf("%q: warnings %q", tt.more, got)
		}
	}
}
