package contract

import (
	"strings"
	"testing"

	"github.com/keelson-io/keelson/test/internal/docspage"
)

// TestClaimed checks that test/claims.md lists every statement of this package.
func TestClaimed(t *testing.T) {
	claims := docspage.Read(t, "test/claims.md")
	listed := func(name string) {
		if !strings.Contains(claims, "/"+name+"`") {
			t.Errorf("%s is not in test/claims.md", name)
		}
	}
	for _, s := range statements() {
		listed(s.name)
	}
	for _, s := range clusters {
		listed(s.name)
	}
	for _, d := range differences {
		listed(d.name)
	}
}
