package cluster

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/faults"
)

// podScript runs a command as a pod: in new network, mount and host name namespaces, on the bridge
// of the process $1, with the host name $2, the address $3, and the files in $4 instead of DNS.
const podScript = `set -eu
bridge=$1 name=$2 address=$3 etc=$4
shift 4
hostname "$name"
mount --bind "$etc/hosts" /etc/hosts
mount --bind "$etc/nsswitch.conf" /etc/nsswitch.conf
ip link add eth0 type veth peer name "v${address##*.}" netns "$bridge"
nsenter -t "$bridge" -n ip link set "v${address##*.}" master br0 up
ip address add "$address/24" dev eth0
ip link set eth0 up
ip link set lo up
exec "$@"`

// TestStatefulSet runs the manual's command for identical settings on nodes that differ only in
// their host names, and get a new address at each start.
func TestStatefulSet(t *testing.T) {
	tier.Full(t)
	t.Parallel() // mostly waiting
	if out, err := exec.Command("unshare", "--net", "--mount", "--uts", "ip", "link", "add", "br0", "type", "bridge").CombinedOutput(); err != nil {
		t.Skipf("only root may create network namespaces: %v: %s", err, out)
	}
	c, token := &cluster{t: t, dir: harness.TempDir(t)}, newToken(t)
	bridge := harness.StartProcess(t, c.dir, "bridge", "unshare", "--net", "sh", "-ec", "ip link add br0 up type bridge; echo up; exec sleep 86400")
	harness.Eventually(t, "the bridge is up", func() bool { return string(bridge.Log()) == "up\n" })
	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(c.dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("nsswitch.conf", "hosts: files\n")
	write("hosts", "")

	var all []*joiner
	for i := range 3 {
		x := &node{name: fmt.Sprint("pod-", i), Server: harness.NewServer(t, harness.Keelson, "unshare", "--datastore", "sqlite")}
		x.Endpoint = "unix://" + filepath.Join(x.Dir, "data", "keelson.sock")
		x.client = faults.NewClient(t, x.Endpoint)
		c.nodes, all = append(c.nodes, x), append(all, &joiner{node: x, t: t})
	}
	records, started := map[*joiner]string{}, 0
	start := func(pods ...*joiner) {
		for _, j := range pods {
			started++
			address := fmt.Sprint("192.0.2.", started)
			records[j] = fmt.Sprintf("%s %s.nodes.example.com nodes.example.com\n", address, j.name)
			j.args = []string{
				"--net", "--mount", "--uts", "sh", "-c", podScript, "pod", fmt.Sprint(bridge.PID()), j.name, address, c.dir, harness.KeelsonBinary(t), "--data-dir=data",
				"--listen-peer-urls=https://0.0.0.0:2380", "--token-file=" + token, "--join=https://nodes.example.com:2380", "--cluster-size=3",
			}
			j.launch()
		}
	}
	publish := func() { write("hosts", records[all[0]]+records[all[1]]+records[all[2]]) }

	start(all...)
	all[0].says("cannot be reached at its own peer URL")
	publish()
	c.formed(all)
	faults.Retry(t, "a put", func(ctx context.Context) error {
		_, err := all[0].client.Put(ctx, "k", "v")
		return err
	})

	all[0].wipe()
	start(all...)
	publish()
	c.formed(all)
	faults.Retry(t, "a get", func(ctx context.Context) error {
		got, err := all[0].client.Get(ctx, "k")
		if err != nil {
			return err
		}
		list, err := all[0].client.MemberList(ctx)
		if err != nil {
			return err
		}
		for _, m := range list.Members {
			if got.Count != 1 || !strings.HasPrefix(m.Name, "pod-") || m.PeerURLs[0] != "https://"+m.Name+".nodes.example.com:2380" {
				t.Fatalf("%d keys, and the member %v", got.Count, m)
			}
		}
		return nil
	})
	harness.Eventually(t, "keelson status shows the host names", func() bool {
		out, _ := exec.Command(harness.KeelsonBinary(t), "status", "--endpoints", all[0].Endpoint).Output() // its verdict depends on the load
		return strings.Contains(string(out), "pod-0")
	})
}
