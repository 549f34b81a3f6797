package cmd

import (
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/jointoken"
)

// TestTokenAsArgument: other products take the token on the command line. The error must not log it.
func TestTokenAsArgument(t *testing.T) {
	t.Parallel()
	token := jointoken.New()
	for _, arg := range []string{token, "--join=" + token, "--join=https://127.0.0.1:1/" + token} {
		_, stderr, code := keelson(t, nil, "--data-dir="+t.TempDir(), arg)
		if code != exitUsage || strings.Contains(stderr, token) || !strings.Contains(stderr, "<a token>") {
			t.Errorf("exit code %d: %s", code, stderr)
		}
	}
}
