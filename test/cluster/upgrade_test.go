package cluster

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/faults"
)

// TestRollingUpgrade upgrades one node after the other, and then rolls each back, while
// clients write, read and watch through all of them.
func TestRollingUpgrade(t *testing.T) {
	t.Parallel()
	current, previous := harness.KeelsonBinary(t), harness.PreviousBinary(t)
	c := startClusterOf(t, 3, func(int) string { return previous })
	load := c.startLoad(faults.StartLoad(t, testaid.NewRandom(t)), c.nodes...)
	for _, program := range []string{current, previous} {
		for _, x := range c.nodes {
			load.Flows("before " + x.name + " restarts")
			if err := x.Stop(); err != nil {
				t.Errorf("%s: %v", x.name, err)
			}
			c.serve("the stop of "+x.name, c.others(x)...)
			x.Program = program
			x.Restart()
			c.serve("the start of "+x.name+" with "+program, c.nodes...)
		}
	}
	c.finish(load, c.nodes...)
}

// TestReleasedWitness: the record that the previous release has pinned keeps its meaning. The
// outdated node takes over only after it has caught up.
func TestReleasedWitness(t *testing.T) {
	t.Parallel()
	previous := harness.PreviousBinary(t)
	p := startPair(t, nil, previous, previous)
	outdated, alone := p.nodes[0], p.nodes[1]
	harness.KillEither(t, p.records, outdated.Server, alone.Server)
	harness.Eventually(t, "one node runs alone", func() bool { return alone.serves(t.Context()) })
	faults.Retry(t, "a put", func(ctx context.Context) error {
		_, err := alone.client.Put(ctx, "alone", "1")
		return err
	})
	alone.Kill()
	for _, x := range p.nodes {
		x.Program = wrap(t, "KEELSON_WITNESS="+p.records, harness.KeelsonBinary(t))
	}
	started := make(chan error, 1)
	go func() { started <- outdated.TryRestart() }()
	harness.Eventually(t, "the outdated node waits", func() bool {
		out, _ := exec.Command(harness.KeelsonBinary(t), "status", "--endpoints="+outdated.Endpoint).Output() // it reports a problem
		return strings.Contains(string(out), alone.name+" ran alone last")
	})
	alone.Restart()
	if err := <-started; err != nil {
		t.Fatal(err)
	}
	harness.KillEither(t, p.records, alone.Server, outdated.Server)
	harness.Eventually(t, "the other node takes over", func() bool { return outdated.serves(t.Context()) })
	if resp, err := outdated.client.Get(t.Context(), "alone"); err != nil || resp.Count != 1 {
		t.Errorf("the write of the node that ran alone: %v, %v", resp, err)
	}
}

// datastores start a database, and return the value of --datastore.
var datastores = map[string]func(*testing.T) string{
	"SQLite":     func(*testing.T) string { return "sqlite" },
	"PostgreSQL": func(t *testing.T) string { return harness.StartPostgres(t).URL("keelson") },
	"MariaDB":    func(t *testing.T) string { return harness.StartMySQL(t).URL("keelson") },
}

// TestReleasedStores kills the previous release on each datastore. The checkout must open its keys, leases,
// users and history, and continue its continuous backup; and so must the previous release after a rollback.
func TestReleasedStores(t *testing.T) {
	t.Parallel()
	for name, datastore := range datastores {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testReleasedStore(t, datastore(t))
		})
	}
}

func testReleasedStore(t *testing.T, datastore string) {
	current, previous, backup := harness.KeelsonBinary(t), harness.PreviousBinary(t), harness.TempDir(t)
	s := harness.StartProgram(t, harness.Keelson, previous, "--datastore", datastore, "--history-retention=1h", "--continuous-backup="+backup)
	c, ctx := faults.NewClient(t, s.Endpoint), t.Context()
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	prints := func(want string, args ...string) bool {
		out, err := exec.Command(s.Program, args...).Output()
		return err == nil && strings.Contains(string(out), want)
	}
	lease, err := c.Grant(ctx, 3600)
	must(nil, err)
	must(c.UserAdd(ctx, "app", "secret"))
	for i, next := range []string{current, previous, current} {
		value := fmt.Sprint("value-", i)
		put, err := c.Put(ctx, "/key", value, clientv3.WithLease(lease.ID))
		must(nil, err)
		must(c.Compact(ctx, put.Header.Revision, clientv3.WithCompactPhysical()))
		harness.Eventually(t, value+" is backed up", func() bool { return prints(value, "get", "/key", "--from="+backup) })
		s.Program = next
		s.Restart()
		got, err := c.Get(ctx, "/key")
		must(nil, err)
		if kvs := got.Kvs; len(kvs) != 1 || string(kvs[0].Value) != value || kvs[0].ModRevision != int64(i+2) || kvs[0].Lease != int64(lease.ID) {
			t.Fatalf("%s finds %v", next, got)
		}
		must(c.KeepAliveOnce(ctx, lease.ID))
		must(c.UserGet(ctx, "app"))
		for _, from := range []string{s.Endpoint, backup} {
			if !prints("value-0", "get", "/key", "--revision=2", "--from="+from) {
				t.Errorf("%s does not find the first version in %s", next, from)
			}
		}
	}
	s.Kill()
	restored := harness.StartServer(t, harness.Keelson, "--continuous-backup="+backup, "--restore-if-empty",
		"--machine-name=replacement", "--restore-origin=any")
	if !prints("value-2", "get", "/key", "--from="+restored.Endpoint) {
		t.Error("a restore lacks the last write")
	}
}
