package docs

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/test/harness"
)

// etcd's grpc-proxy lists itself as the only member, so no name would be found.
func TestMembersThroughGRPCProxy(t *testing.T) {
	t.Parallel()
	server, proxy := "http://"+harness.FreeAddress(t), harness.FreeAddress(t) // for a socket, the proxy looks up the host "unix"
	s := harness.StartServer(t, harness.Keelson, "--datastore", "sqlite", "--listen-client-urls=unix://client.sock,"+server)
	harness.StartProcess(t, s.Dir, "proxy", harness.Tool(t, "etcd"), "grpc-proxy", "start",
		"--endpoints="+server, "--listen-addr="+proxy, "--advertise-client-url="+proxy, "--data-dir="+s.Dir+"/proxy")
	for _, line := range []string{"status", "member list", "member remove b", "member leave"} {
		harness.Eventually(t, "keelson "+line+" names the proxy", func() bool {
			out, err := exec.Command(harness.KeelsonBinary(t), append(strings.Fields(line), "--endpoints=http://"+proxy, "--timeout=20s")...).CombinedOutput()
			t.Logf("%s: %v: %s", line, err, out)
			return err != nil && strings.Contains(string(out), "is a proxy that hides the members")
		})
	}
}
