package endpoint

import (
	"strings"
	"testing"
)

func TestErrorsHideCredentials(t *testing.T) {
	for _, s := range []string{"https://secret@host:1", "https://x:secret@host", "x:secret@host:1", "https://x:se%secret@host:1", "ftp://secret@host:1"} {
		if _, err := ParseURL(s); err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: %v", s, err)
		}
	}
}
