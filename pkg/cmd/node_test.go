package cmd

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/pkg/drivers/sqlite"
)

// TestSaveOfNode: snapshot save reads the directory of a node only if its database has
// everything that is in its Raft log. After a crash, it may lack some.
func TestSaveOfNode(t *testing.T) {
	dir := shortDir(t)
	data, file := filepath.Join(dir, "data"), filepath.Join(dir, "snapshot.db")
	run := func(keys ...string) {
		p := startProcess(t, dir, nil, "--name=a", "--data-dir="+data, "--listen-client-urls=unix://"+dir+"/c",
			"--initial-cluster=a=unix://"+dir+"/p", "--heartbeat-interval=20", "--election-timeout=200")
		p.says(ready)
		for _, key := range keys {
			if _, err := connect(t, "unix://"+dir+"/c").Put(t.Context(), key, "v"); err != nil {
				t.Fatal(err)
			}
		}
		p.signal(syscall.SIGTERM)
		if code := p.ends(); code != exitOK {
			t.Fatalf("exit code %d", code)
		}
	}
	run("first")
	old, err := os.ReadFile(filepath.Join(data, sqlite.FileName))
	if err != nil {
		t.Fatal(err)
	}
	run("second", "third")
	if err := os.WriteFile(filepath.Join(data, sqlite.FileName), old, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{{"snapshot", "save", file, "--data-dir=" + data}, {"export", "--from=" + data, "--to=" + file}} {
		out, stderr, code := keelson(t, nil, args...)
		if code != exitFailed || !strings.Contains(stderr, "its Raft log has 2 writes that its database lacks") {
			t.Errorf("%v: %d, %s%s", args, code, out, stderr)
		}
		if _, err := os.Stat(file); !os.IsNotExist(err) {
			t.Errorf("%v has written a snapshot: %v", args, err)
		}
	}
	_, location := stoppedBackup(t)
	_, stderr, _ := keelson(t, nil, "snapshot", "restore", location, "--force", "--dry-run", "--data-dir="+data)
	if !strings.Contains(stderr, "keep no copy, because the last writes of this node are only in its Raft log") {
		t.Errorf("a dry run of a restore over the node: %s", stderr)
	}
	run()
	if out, stderr, code := keelson(t, nil, "snapshot", "save", file, "--data-dir="+data); code != exitOK || !strings.Contains(out+stderr, "3 keys") {
		t.Errorf("after a restart: %d, %s%s", code, out, stderr)
	}
}

// TestWALDir: commands find a Raft log outside the data directory, and restore writes it
// where the node will look for it.
func TestWALDir(t *testing.T) {
	t.Parallel()
	dir := shortDir(t)
	data, file, log := filepath.Join(dir, "data"), filepath.Join(dir, "snapshot.db"), filepath.Join(dir, "log")
	node := []string{"--name=a", "--data-dir=" + data, "--initial-cluster=a=unix://" + dir + "/p", "--wal-dir=" + log}
	run := func(fn func(*clientv3.Client)) {
		t.Helper()
		p := startProcess(t, dir, nil, append(node, "--listen-client-urls=unix://"+dir+"/c", "--heartbeat-interval=20", "--election-timeout=200")...)
		p.says(ready)
		fn(connect(t, "unix://"+dir+"/c"))
		p.signal(syscall.SIGTERM)
		if code := p.ends(); code != exitOK {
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
		if out, stderr, code := keelson(t, nil, args...); code != exitOK {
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
	if out, stderr, code := keelson(t, nil, "check", "--data-dir="+data); code == exitOK || !strings.Contains(out+stderr, "is not in "+log) {
		t.Errorf("check without the log: %d, %s%s", code, out, stderr)
	}
}

// TestRemovedNode: a node that was removed from its cluster says why it ends, with an
// exit code of its own for systemd; also if it was stopped when it was removed.
func TestRemovedNode(t *testing.T) {
	t.Parallel()
	dir := shortDir(t)
	run := func(i int) *process {
		return startProcess(t, dir, nil, fmt.Sprint("--name=n", i), fmt.Sprint("--data-dir=d", i), fmt.Sprintf("--listen-client-urls=unix://%s/c%d", dir, i),
			fmt.Sprintf("--initial-cluster=n0=unix://%[1]s/p0,n1=unix://%[1]s/p1,n2=unix://%[1]s/p2", dir), "--heartbeat-interval=20", "--election-timeout=1000", "--strict-reconfig-check=false") // so that a busy machine keeps its leader
	}
	var nodes [3]*process
	for i := range nodes {
		nodes[i] = run(i)
	}
	for _, p := range nodes {
		p.says(ready)
	}
	client := connect(t, "unix://"+dir+"/c0")
	ids := map[string]uint64{}
	for len(ids) < len(nodes) { // the nodes that have published their ids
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
	if _, err := client.MemberRemove(t.Context(), ids["n2"]); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		nodes[2].says("keelson has ended, since the cluster has removed this node")
		if code := nodes[2].ends(); code != exitRemoved {
			t.Errorf("exit code %d", code)
		}
		nodes[2] = run(2)
	}
}

// TestKilledWithRenewals: a renewal that the database lacks survives kill -9, and does not keep
// snapshot save from reading the directory.
func TestKilledWithRenewals(t *testing.T) {
	const key = "/registry/leases/a"
	for _, flag := range []string{"--lazy-sync=0", "--lazy-sync=1h", "--initial-cluster=a=unix://DIR/p"} {
		dir := shortDir(t)
		data, endpoint := "--data-dir="+filepath.Join(dir, "data"), "unix://"+dir+"/c"
		args := []string{"--name=a", data, "--listen-client-urls=" + endpoint, strings.Replace(flag, "DIR", dir, 1)}
		p := startProcess(t, dir, nil, args...)
		p.says(ready)
		if _, err := connect(t, endpoint).Put(t.Context(), key, "v"); err != nil {
			t.Fatal(err)
		}
		p.signal(syscall.SIGKILL)
		p.ends()
		if _, stderr, code := keelson(t, nil, "snapshot", "save", filepath.Join(dir, "snapshot.db"), data); code != exitOK {
			t.Errorf("%s: snapshot save: %s", flag, stderr)
		}
		p = startProcess(t, dir, nil, args...)
		p.says(ready)
		if resp, err := connect(t, endpoint).Get(t.Context(), key); err != nil || resp.Count != 1 {
			t.Errorf("%s: %v, %v", flag, resp, err)
		}
		p.signal(syscall.SIGTERM)
		p.ends()
	}
}
