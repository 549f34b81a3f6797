package transfer

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clustertest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

// TestInEtcdsPlace: with --import-etcd, keelson continues with the data of a stopped
// etcd, or with data that etcd's tools have restored from a snapshot; also on each node
// of a cluster.
func TestInEtcdsPlace(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	etcd := harness.StartServer(t, harness.Etcd)
	client := connect(t, etcd.Endpoint)
	fillEtcd(t, client, 7)
	want := all(t, client)
	stream, err := client.Snapshot(t.Context())
	testaid.Must(t, err)
	data, err := io.ReadAll(stream)
	testaid.Must(t, err)
	snapshot := filepath.Join(etcd.Dir, "snapshot.db")
	testaid.Must(t, os.WriteFile(snapshot, data, 0o600))
	testaid.Must(t, etcd.Stop())

	keelson := harness.KeelsonBinary(t)
	server := harness.StartProcess(t, etcd.Dir, "keelson", keelson, "--import-etcd", "--data-dir", filepath.Join(etcd.Dir, "data"),
		"--listen-client-urls", etcd.Endpoint, "--listen-peer-urls", "unix://"+etcd.Dir+"/peer.sock")
	if got := all(t, connect(t, etcd.Endpoint)); got != want {
		t.Errorf("after etcd has stopped: %s, want %s", got, want)
	}

	// The way back of docs/migration-by-hand.md: etcd has its old data, and keelson's later write is kept.
	_, err = connect(t, etcd.Endpoint).Put(t.Context(), "/later", "kept")
	testaid.Must(t, err)
	testaid.Must(t, server.Stop())
	member := filepath.Join(etcd.Dir, "data", "member")
	testaid.Must(t, os.Rename(member, filepath.Join(etcd.Dir, "member.away")))
	testaid.Must(t, os.Rename(member+".before-keelson", member))
	etcd.Restart()
	if got := all(t, connect(t, etcd.Endpoint)); got != want {
		t.Errorf("back on etcd: %s, want %s", got, want)
	}
	testaid.Must(t, etcd.Stop())
	testaid.Must(t, os.Rename(member, member+".away"))
	if out, err := exec.CommandContext(t.Context(), keelson, "get", "/later", "--from="+filepath.Dir(member)).Output(); err != nil || string(out) != "kept" {
		t.Errorf("the write to keelson: %q, %v", out, err)
	}

	dir := harness.TempDir(t)
	members := clustertest.NewMembers(dir, "n0", "n1", "n2")
	for _, m := range members {
		same := append(members.Flags(m.Name), "--data-dir", m.DataDir, "--initial-advertise-peer-urls", m.PeerURL)
		out, err := exec.CommandContext(t.Context(), harness.Tool(t, "etcdutl"), append([]string{"snapshot", "restore", snapshot}, same...)...).CombinedOutput()
		if err != nil {
			t.Fatalf("etcdutl: %v, %s", err, out)
		}
		harness.StartProcess(t, dir, m.Name, keelson, append(same, "--import-etcd", "--listen-client-urls", m.ClientURL)...)
	}
	for n, m := range members {
		if got := all(t, connect(t, m.ClientURL)); got != want {
			t.Errorf("node %d of a restored cluster: %s, want %s", n, got, want)
		}
	}
}
