package postgres

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid/clustertest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/faults"
)

// twoHosts is a primary and its replica, without instances.
type twoHosts struct {
	replication
	primary server

	// URLs of both hosts, of the primary alone, and of a silent host and the replica.
	both, first, afterSilent string

	// These act on the replica after its promotion. Both end keelson's sessions.
	reconnect   func()
	setReadOnly func(on bool)
}

// silentHost accepts connections and never answers.
func silentHost(t *testing.T, network, address string) string {
	t.Helper()
	l, err := net.Listen(network, address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l.Addr().String()
}

func twoPostgres(t *testing.T) twoHosts {
	primary := harness.StartPostgres(t)
	s := &streaming{t: t, primary: primary, standby: primary.StartStandby(t)}
	silent := filepath.Dir(silentHost(t, "unix", filepath.Join(harness.TempDir(t), ".s.PGSQL.5432")))
	h := twoHosts{
		replication: s, primary: primary,
		both: harness.PostgresURL(primary.Dir+","+s.standby.Dir, schema), first: primary.URL(schema),
		afterSilent: harness.PostgresURL(silent+","+s.standby.Dir, schema, "connect_timeout=6"), // longer than a call
		reconnect: func() {
			query(t, s.standby, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'keelson'")
		},
	}
	h.setReadOnly = func(on bool) {
		query(t, s.standby, fmt.Sprintf("BEGIN READ WRITE; ALTER DATABASE postgres SET default_transaction_read_only = %t; COMMIT", on))
		h.reconnect()
	}
	return h
}

func twoMariaDBs(t *testing.T) twoHosts {
	start := func(settings ...string) *harness.MySQL {
		return harness.StartMySQL(t, slices.Concat(harness.Listening(t), settings)...)
	}
	s := &semiSync{t: t, primary: start("server-id=1", "log-bin=b", "sync-binlog=1", "binlog-format=ROW"), replica: start("server-id=2", "read-only=ON")}
	host, port, _ := strings.Cut(s.primary.Address, ":")
	inMariaDB(t, s.replica, "CHANGE MASTER TO MASTER_HOST = '"+host+"', MASTER_PORT = "+port+", MASTER_USER = 'keelson', MASTER_USE_GTID = slave_pos; START SLAVE")
	h := twoHosts{
		replication: s, primary: s.primary,
		both: harness.MySQLServersURL(schema, s.primary, s.replica), first: harness.MySQLServersURL(schema, s.primary),
		afterSilent: harness.MySQLServersURL(schema, &harness.MySQL{Address: silentHost(t, "tcp", "127.0.0.1:0")}, s.replica),
		reconnect: func() {
			for _, id := range inMariaDB(t, s.replica, "SELECT id FROM information_schema.processlist WHERE db = 'keelson'") {
				_, _ = s.replica.Query("KILL " + id) // it may have ended already
			}
		},
	}
	h.setReadOnly = func(on bool) {
		inMariaDB(t, s.replica, fmt.Sprintf("SET GLOBAL read_only = %t", on))
		h.reconnect()
	}
	return h
}

func putKey(t *testing.T, s *harness.Server, key string) {
	t.Helper()
	c := faults.NewClient(t, s.Endpoint)
	faults.Retry(t, "a put of "+key, func(ctx context.Context) error {
		_, err := c.Put(ctx, key, "")
		return err
	})
}

// wantKey checks that s has key, and has not declared writes lost.
func wantKey(t *testing.T, s *harness.Server, key, when string) {
	t.Helper()
	c := faults.NewClient(t, s.Endpoint)
	var resp *clientv3.GetResponse
	faults.Retry(t, "a get "+when, func(ctx context.Context) (err error) {
		resp, err = c.Get(ctx, key)
		return err
	})
	if resp.Count != 1 || resp.Header.Revision >= 1_000_000 {
		t.Fatalf("%s: %d keys %q at revision %d", when, resp.Count, key, resp.Header.Revision)
	}
}

// refusedStart returns an instance whose start has failed with message.
func refusedStart(t *testing.T, url, message string) *harness.Server {
	t.Helper()
	s := harness.NewServer(t, harness.Keelson, harness.KeelsonBinary(t), "--datastore", url)
	if err := s.TryRestart(); err == nil || !bytes.Contains(s.Log(), []byte(message)) {
		t.Fatalf("the start: %v, want %q in:\n%s", err, message, s.LogTail(5))
	}
	return s
}

// TestOldPrimaryComesBack: after a failover the old primary, which is first in the URL, starts
// again and accepts writes. Neither a running nor a starting instance uses it.
func TestOldPrimaryComesBack(t *testing.T) {
	tier.Full(t)
	for name, start := range map[string]func(*testing.T) twoHosts{"PostgreSQL": twoPostgres, "MariaDB": twoMariaDBs} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testOldPrimary(t, start(t))
		})
	}
}

func testOldPrimary(t *testing.T, h twoHosts) {
	const key = "after the failover"
	running := startInstance(t, "running", h.both)
	putKey(t, running, "before")
	h.caughtUp()
	h.failOver()
	putKey(t, running, key)
	if err := h.primary.Start(); err != nil {
		t.Fatal(err)
	}
	h.reconnect()
	wantKey(t, running, key, "with new connections")
	for when, url := range map[string]string{"after a start": h.both, "behind a silent host": h.afterSilent} {
		s := startInstance(t, "starting", url)
		wantKey(t, s, key, when)
		s.Kill()
	}

	h.setReadOnly(true)
	refusedStart(t, h.both, "catch up or stop it; otherwise make")
	h.setReadOnly(false)
	wantKey(t, running, key, "after the new primary was read-only")

	// The old primary gets more writes than the new one has.
	split := startInstance(t, "split", h.first)
	for n := range 20 {
		putKey(t, split, fmt.Sprint("split", n))
	}
	split.Kill()
	h.reconnect()
	wantKey(t, running, key, "after the hosts have diverged")
	refused := refusedStart(t, h.both, "stop every host except the real primary")
	if err := h.primary.Kill(); err != nil {
		t.Fatal(err)
	}
	refused.Restart()
	wantKey(t, refused, key, "after the old primary was stopped")
}

// TestGaleraBlockedNode: a backup blocks the node in use, and the instance moves to another.
func TestGaleraBlockedNode(t *testing.T) {
	tier.Scheduled(t, "galera")
	t.Parallel()
	g := harness.StartGalera(t, 2)
	s := startInstance(t, "a", g.URL(0, schema))
	putKey(t, s, "before")
	var backup sync.WaitGroup
	backup.Go(func() { _, _ = g.Nodes[0].Query("FLUSH TABLES WITH READ LOCK; DO SLEEP(3600)") })
	defer func() {
		_ = g.Nodes[0].Kill() // ends the query
		backup.Wait()
	}()
	harness.Eventually(t, "the node is blocked", func() bool {
		return len(inMariaDB(t, g.Nodes[0].MySQL, "SELECT id FROM information_schema.processlist WHERE info LIKE 'DO SLEEP%'")) > 0
	})
	putKey(t, s, "during the backup")
	wantKey(t, s, "before", "during the backup")
}

// TestGaleraFirstStarts: instances start together on a new database, each through another
// node. All start, and every node still applies writes.
func TestGaleraFirstStarts(t *testing.T) {
	tier.Scheduled(t, "galera")
	t.Parallel()
	g := harness.StartGalera(t, 3)
	for round := range 8 {
		var instances []*harness.Server
		for _, n := range g.Nodes {
			s := harness.NewServer(t, harness.Keelson, harness.KeelsonBinary(t), "--datastore", harness.MySQLServersURL(fmt.Sprint("round", round), n.MySQL))
			instances = append(instances, s)
		}
		clustertest.Start(instances...)
		putKey(t, instances[0], "key")
		for _, s := range instances {
			wantKey(t, s, "key", "after the first start")
			s.Kill()
		}
	}
}
