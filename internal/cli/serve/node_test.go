package serve_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// TestWALDir: commands find a Raft log outside the data directory, and restore writes it
// where the node will look for it.
func TestWALDir(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	data, file, log := filepath.Join(dir, "data"), filepath.Join(dir, "snapshot.db"), filepath.Join(dir, "log")
	node := []string{"--name=a", "--data-dir=" + data, "--initial-cluster=a=unix://" + dir + "/p", "--wal-dir=" + log}
	run := func(fn func(*clientv3.Client)) {
		t.Helper()
		p := clitest.StartProcess(t, dir, nil, append(node, "--listen-client-urls=unix://"+dir+"/c", "--heartbeat-interval=20", "--election-timeout=200")...)
		p.Says(clitest.Ready)
		fn(clitest.Connect(t, "unix://"+dir+"/c"))
		p.Signal(syscall.SIGTERM)
		if code := p.Ends(); code != clitest.ExitOK {
			t.Fatalf("exit code %d", code)
		}
	}
	run(func(c *clientv3.Client) {
		if _, err := c.Put(t.Context(), "key", "v"); err != nil {
			t.Fatal(err)
		}
	})
	for _, args := range [][]string{
		{"check", "--data-dir=" + data},
		{"snapshot", "save", file, "--data-dir=" + data},
		append([]string{"snapshot", "restore", file, "--force"}, node...),
	} {
		if out, stderr, code := clitest.Run(t, nil, args...); code != clitest.ExitOK {
			t.Fatalf("%v: %d, %s%s", args, code, out, stderr)
		}
		if files, err := filepath.Glob(log + "/wal/*.wal"); err != nil || len(files) == 0 {
			t.Fatalf("%v: the log has %v, %v", args, files, err)
		}
	}
	run(func(c *clientv3.Client) {
		if got, err := c.Get(t.Context(), "key"); err != nil || len(got.Kvs) != 1 {
			t.Errorf("after a restore: %v, %v", got, err)
		}
	})
	if err := os.Rename(log, log+".away"); err != nil {
		t.Fatal(err)
	}
	if out, stderr, code := clitest.Run(t, nil, "check", "--data-dir="+data); code == clitest.ExitOK || !strings.Contains(out+stderr, "is not in "+log) {
		t.Errorf("check without the log: %d, %s%s", code, out, stderr)
	}
}

// TestRemovedNode: a node that was removed from its cluster says why it ends, with an
// exit code of its own for systemd; also if it was stopped when it was removed.
func TestRemovedNode(t *testing.T) {
	t.Parallel()
	c := clitest.NewCluster(t, "n0", "n1", "n2")
	c.Flags = []string{"--heartbeat-interval=20", "--election-timeout=1000", "--strict-reconfig-check=false"}
	client := clitest.Connect(t, c.StartAll().Endpoint("n0"))
	ids := map[string]uint64{}
	for len(ids) < len(c.Nodes) { // the nodes that have published their ids
		list, err := client.MemberList(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range list.Members {
			if m.Name != "" {
				ids[m.Name] = m.ID
			}
		}
	}
	testaid.Eventually(t, "n2 is removed", func() bool { // an election leaves the outcome unknown
		_, err := client.MemberRemove(t.Context(), ids["n2"])
		return err == nil || errors.Is(err, rpctypes.ErrMemberNotFound)
	})
	for range 2 {
		c.Nodes["n2"].Says("keelson exits, because the cluster has removed this node")
		if code := c.Nodes["n2"].Ends(); code != clitest.ExitRemoved {
			t.Errorf("exit code %d", code)
		}
		c.Start("n2")
	}
}

// TestKilledWithRenewals: a renewal that the database lacks survives kill -9, and does not keep
// snapshot save from reading the directory.
func TestKilledWithRenewals(t *testing.T) {
	t.Parallel()
	const key = "/registry/leases/a"
	for _, flag := range []string{"--lazy-sync=0", "--lazy-sync=1h", "--initial-cluster=a=unix://DIR/p"} {
		dir := testaid.ShortDir(t)
		data, endpoint := "--data-dir="+filepath.Join(dir, "data"), "unix://"+dir+"/c"
		args := []string{"--name=a", data, "--listen-client-urls=" + endpoint, strings.Replace(flag, "DIR", dir, 1)}
		p := clitest.StartProcess(t, dir, nil, args...)
		p.Says(clitest.Ready)
		if _, err := clitest.Connect(t, endpoint).Put(t.Context(), key, "v"); err != nil {
			t.Fatal(err)
		}
		p.Signal(syscall.SIGKILL)
		p.Ends()
		if _, stderr, code := clitest.Run(t, nil, "snapshot", "save", filepath.Join(dir, "snapshot.db"), data); code != clitest.ExitOK {
			t.Errorf("%s: snapshot save: %s", flag, stderr)
		}
		p = clitest.StartProcess(t, dir, nil, args...)
		p.Says(clitest.Ready)
		if resp, err := clitest.Connect(t, endpoint).Get(t.Context(), key); err != nil || resp.Count != 1 {
			t.Errorf("%s: %v, %v", flag, resp, err)
		}
		p.Signal(syscall.SIGTERM)
		p.Ends()
	}
}
