package root_test

import (
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/cluster/jointoken"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// TestTokenAsArgument: other products take the token on the command line. The error must not log it.
func TestTokenAsArgument(t *testing.T) {
	t.Parallel()
	token := jointoken.New()
	hex, base64 := strings.Repeat("9f3a", 16), strings.Repeat("k/Q+", 10)+"abc="
	mixed := strings.Repeat("zQ7x", 10)
	if _, stderr, code := clitest.Run(t, nil, "--data-dir="+t.TempDir(), "--join=https://127.0.0.1:1?token="+mixed); code != clitest.ExitUsage || strings.Contains(stderr, mixed) {
		t.Errorf("in a query: exit code %d: %s", code, stderr)
	}
	for arg, token := range map[string]string{token: token, mixed: mixed, "--join=" + token: token, "--join=https://127.0.0.1:1/" + token: token, hex: hex, base64: base64} {
		_, stderr, code := clitest.Run(t, nil, "--data-dir="+t.TempDir(), arg)
		if code != clitest.ExitUsage || strings.Contains(stderr, token) || !strings.Contains(stderr, "<a token>") {
			t.Errorf("exit code %d: %s", code, stderr)
		}
	}
}

// TestPasswordInEndpoint: the client does not use a login in a server's URL, and no message repeats it.
func TestPasswordInEndpoint(t *testing.T) {
	t.Parallel()
	for _, command := range []string{"status", "member list", "snapshot save x.db", "tenant list"} {
		_, stdout, stderr := clitest.Exec(t, t.TempDir(), append(strings.Fields(command), "--dial-timeout=1ms", "--endpoints=http://root:hunter@127.0.0.1:0")...)
		if said := stdout + stderr; !strings.Contains(said, "http://127.0.0.1:0") || strings.Contains(said, "hunter") {
			t.Errorf("%s: %s", command, said)
		}
	}
}
