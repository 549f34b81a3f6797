package root_test

import (
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/base/version"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// TestInstalledAsEtcd: programs that parse "etcd --version" find the version.
func TestInstalledAsEtcd(t *testing.T) {
	t.Parallel()
	cmd := clitest.Command(t.TempDir(), "--version")
	cmd.Args[0] = "/usr/local/bin/etcd"
	out, err := cmd.Output()
	lines := strings.Split(string(out), "\n")
	if err != nil || lines[0] != "etcd Version: "+version.Etcd || !strings.HasPrefix(lines[1], "keelson Version: ") {
		t.Errorf("etcd --version: %v, %s", err, out)
	}
	if _, out, _ := clitest.Exec(t, t.TempDir(), "--version"); out != version.Text() {
		t.Errorf("keelson --version: %s", out)
	}
	for _, name := range []string{"gateway", "grpc-proxy"} {
		if code, _, errs := clitest.Exec(t, t.TempDir(), name, "start", "--endpoints=127.0.0.1:2379"); code != clitest.ExitUsage || !strings.Contains(errs, "keelson has no "+name) {
			t.Errorf("%s: %d, %s", name, code, errs)
		}
	}
}
