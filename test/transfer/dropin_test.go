package transfer

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

// tenant is a database as Kamaji creates it, or an SQLite file.
type tenant struct {
	endpoint string
	file     string                             // of SQLite
	query    func(sql string) ([]string, error) // as the administrator; nil for SQLite
}

func sqliteTenant(t *testing.T) tenant {
	file := filepath.Join(harness.TempDir(t), "state.db")
	return tenant{endpoint: "sqlite://file:" + file + "?mode=rwc&_journal=WAL&_busy_timeout=30000&_txlock=immediate", file: file}
}

func postgresTenant(t *testing.T) tenant {
	p := harness.StartPostgres(t)
	_, err := p.Query("CREATE ROLE tenant LOGIN; CREATE DATABASE tenant OWNER tenant")
	testaid.Must(t, err)
	return tenant{endpoint: "postgres://tenant@/Tenant?host=" + p.Dir, query: func(sql string) ([]string, error) { return p.Query("\\c tenant\nSET search_path = public;\n" + sql) }}
}

func mysqlTenant(t *testing.T) tenant {
	const secret = "p@ss/w:rd?$HOME"
	m := harness.StartMySQL(t)
	_, err := m.Query("CREATE DATABASE tenant; CREATE USER tenant@localhost IDENTIFIED BY '" + secret + "';" +
		"GRANT SELECT, INSERT, UPDATE, DELETE, CREATE, ALTER, INDEX ON tenant.* TO tenant@localhost")
	testaid.Must(t, err)
	return tenant{endpoint: "mysql://tenant:" + secret + "@unix(" + m.Socket() + ")/tenant", query: func(sql string) ([]string, error) { return m.Query("USE tenant; " + sql) }}
}

func forTenants(t *testing.T, test func(*testing.T, tenant)) {
	for name, create := range map[string]func(*testing.T) tenant{"sqlite": sqliteTenant, "postgres": postgresTenant, "mysql": mysqlTenant} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, create(t))
		})
	}
}

// launch starts a kine, or a keelson under that name, and does not wait for it.
func (n tenant) launch(t *testing.T, program string, more ...string) *kine {
	t.Helper()
	dir := harness.TempDir(t)
	path := filepath.Join(dir, "kine")
	testaid.Must(t, os.Symlink(program, path))
	k := &kine{dir: dir, endpoint: "unix://" + filepath.Join(dir, "kine.sock")}
	k.Process = harness.StartProcess(t, dir, "kine", path, append([]string{"--listen-address=" + k.endpoint, "--metrics-bind-address=0", "--endpoint=" + n.endpoint}, more...)...)
	return k
}

func (k *kine) await(t *testing.T) *clientv3.Client {
	t.Helper()
	testaid.Must(t, k.WaitReady(patience, func(ctx context.Context) error {
		conn, err := harness.DialUnix(ctx, strings.TrimPrefix(k.endpoint, "unix://"))
		if err != nil {
			return err
		}
		return conn.Close()
	}))
	return connect(t, k.endpoint)
}

// exits returns the log of a process that must exit by itself with want in it.
func (k *kine) exits(t *testing.T, want string) string {
	t.Helper()
	select {
	case <-k.Done():
	case <-time.After(patience):
		t.Fatalf("it still runs:\n%s", k.LogTail(10))
	}
	log := string(k.Log())
	if !strings.Contains(log, want) {
		t.Fatalf("the log lacks %q:\n%s", want, log)
	}
	return log
}

// kineFails: a real kine does not start.
func (n tenant) kineFails(t *testing.T) {
	t.Helper()
	k := n.launch(t, harness.Tool(t, "kine"))
	if n.file == "" {
		k.exits(t, "name")
		return
	}
	harness.Eventually(t, "kine cannot open its file", func() bool { return strings.Contains(string(k.Log()), "file is not a database") })
	k.Kill() // it would retry for minutes
}

func (n tenant) export(t *testing.T, args ...string) (string, error) {
	return tryKeelson(t, []string{"KEELSON_TO=kine:" + n.endpoint}, append([]string{"export"}, args...)...)
}

func (n tenant) exportSays(t *testing.T, ok bool, want string, args ...string) {
	t.Helper()
	if out, err := n.export(t, args...); (err == nil) != ok || !strings.Contains(out, want) {
		t.Fatalf("export %s: %v, want %q:\n%s", args, err, want, out)
	}
}

// ledger has the revision of each acknowledged write.
type ledger struct {
	mu        sync.Mutex
	revisions map[string]int64
	next      atomic.Int64
}

// create writes a new key in the way that kube-apiserver does.
func (l *ledger) create(ctx context.Context, c *clientv3.Client, side string) error {
	key := fmt.Sprintf("/registry/ledger/%s-%d", side, l.next.Add(1))
	resp, err := c.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(key), "=", 0)).Then(clientv3.OpPut(key, "\x00'\\"+key)).Commit()
	if err != nil || !resp.Succeeded {
		return fmt.Errorf("create %s: %w", key, err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.revisions[key] = resp.Header.Revision
	return nil
}

func (l *ledger) count(side string) (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for key := range l.revisions {
		if strings.HasPrefix(key, "/registry/ledger/"+side) {
			n++
		}
	}
	return n
}

// load writes through c until the returned function is called, whatever fails.
func (l *ledger) load(t *testing.T, c *clientv3.Client, side string) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	for range 2 {
		writers.Go(func() {
			for pace := time.Tick(5 * time.Millisecond); ctx.Err() == nil; <-pace {
				_ = l.create(ctx, c, side) // only acknowledged writes count
			}
		})
	}
	stop = func() { cancel(); writers.Wait() }
	t.Cleanup(stop)
	return stop
}

// verify: c has each acknowledged write at its revision.
func (l *ledger) verify(t *testing.T, c *clientv3.Client) {
	t.Helper()
	l.mu.Lock()
	lost := maps.Clone(l.revisions)
	l.mu.Unlock()
	resp, err := c.Get(t.Context(), "/registry/ledger/", clientv3.WithPrefix())
	testaid.Must(t, err)
	for _, kv := range resp.Kvs {
		if key := string(kv.Key); lost[key] == kv.ModRevision && kv.CreateRevision == kv.ModRevision && string(kv.Value) == "\x00'\\"+key {
			delete(lost, key)
		}
	}
	if len(lost) > 0 {
		t.Fatalf("%d acknowledged writes are lost or changed: %v", len(lost), lost)
	}
}

// TestDropInRollingUpdate: keelson replicas start at once while kine is under load. No
// acknowledged write of either is lost, there, on the way back to kine, or at the next takeover.
func TestDropInRollingUpdate(t *testing.T) {
	tier.Full(t)
	forTenants(t, func(t *testing.T, n tenant) {
		realKine, self := harness.Tool(t, "kine"), harness.KeelsonBinary(t)
		l := &ledger{revisions: map[string]int64{}}
		for round := range 2 {
			before, after := fmt.Sprint("kine", round), fmt.Sprint("keelson", round)
			old := n.launch(t, realKine, "--datastore-max-open-connections=20") // as docs/kine.md advises
			oldClient := old.await(t)
			l.verify(t, oldClient)
			stops := []func(){l.load(t, oldClient, before)}
			harness.Eventually(t, "kine acknowledges writes", func() bool { return l.count(before) >= 50 })

			replicas := []*kine{n.launch(t, self)}
			if n.file == "" {
				replicas = append(replicas, n.launch(t, self), n.launch(t, self))
			} else { // a file has one server
				harness.Eventually(t, "keelson waits for kine", func() bool { return strings.Contains(string(replicas[0].Log()), "kine is running") })
				testaid.Must(t, l.create(t.Context(), oldClient, before))
				old.Kill()
			}
			imports := 0
			for _, r := range replicas {
				stops = append(stops, l.load(t, r.await(t), after))
			}
			harness.Eventually(t, "keelson acknowledges writes", func() bool { return l.count(after) >= 50 })
			if n.file == "" {
				briefly := func() context.Context { // once kine has leaked its connections, it does not answer
					ctx, cancel := context.WithTimeout(t.Context(), time.Second)
					t.Cleanup(cancel)
					return ctx
				}
				if _, err := oldClient.Get(briefly(), "/registry/health"); err == nil || l.create(briefly(), oldClient, before) == nil {
					t.Error("kine still reads or writes")
				}
			}
			for _, stop := range stops {
				stop()
			}
			old.Kill()
			n.kineFails(t)
			n.exportSays(t, false, "stop ")
			for _, r := range replicas {
				l.verify(t, connect(t, r.endpoint))
			}
			for _, r := range replicas {
				testaid.Must(t, r.Stop())
				imports += strings.Count(string(r.Log()), "imported kine's table")
			}
			if imports != 1 {
				t.Errorf("%d replicas have imported", imports)
			}
			t.Logf("acknowledged: %d by kine, %d by keelson", l.count(before), l.count(after))

			again := n.launch(t, self)
			l.verify(t, again.await(t))
			testaid.Must(t, again.Stop())
			n.exportSays(t, true, "kine can continue")
			n.exportSays(t, true, "current already", "--force")
		}
	})
}

// TestDropInWayBack: kine continues on keelson's data with revisions, leases, compaction and watches.
func TestDropInWayBack(t *testing.T) {
	tier.Full(t)
	forTenants(t, func(t *testing.T, n tenant) {
		first := n.launch(t, harness.KeelsonBinary(t)) // kine has never run here
		c := first.await(t)
		n.kineFails(t)
		w, _ := fill(t, first, 1)
		_, err := c.Txn(t.Context()).Then(clientv3.OpPut("/twins/a", "a"), clientv3.OpPut("/twins/b", "")).Commit()
		testaid.Must(t, err)
		before, err := c.Get(t.Context(), "/registry/", clientv3.WithPrefix())
		testaid.Must(t, err)
		testaid.Must(t, first.Stop())
		n.exportSays(t, true, "kine can continue")

		k := n.launch(t, harness.Tool(t, "kine"), "--compact-min-retain=0")
		w.c = k.await(t)
		for _, kv := range before.Kvs {
			got, err := w.c.Get(t.Context(), string(kv.Key))
			testaid.Must(t, err)
			if g := got.Kvs; len(g) != 1 || g[0].ModRevision != kv.ModRevision || g[0].CreateRevision != kv.CreateRevision ||
				string(g[0].Value) != string(kv.Value) || (kv.Lease != 0) != (g[0].Lease >= 1000 && g[0].Lease <= 1002) {
				t.Errorf("kine has %v, want %v", g, kv)
			}
		}
		twins, err := w.c.Get(t.Context(), "/twins/", clientv3.WithPrefix())
		testaid.Must(t, err)
		if len(twins.Kvs) != 2 || twins.Header.Revision <= before.Header.Revision {
			t.Fatalf("keys of one transaction: %v", twins)
		}
		// Even the last revision is incomplete in kine's table if it was a deletion.
		if resp := <-w.c.Watch(t.Context(), "/twins/", clientv3.WithPrefix(), clientv3.WithRev(twins.Kvs[1].ModRevision)); resp.CompactRevision == 0 {
			t.Errorf("a watch of missing history gets %v", resp)
		}
		events := w.c.Watch(t.Context(), "/registry/", clientv3.WithPrefix(), clientv3.WithRev(twins.Header.Revision+1))
		w.rows = nil
		for range 60 {
			w.step()
		}
		if resp := <-events; len(resp.Events) == 0 || resp.Events[0].Kv.ModRevision != w.rows[0].mod {
			t.Errorf("the watch begins with %v, want %v", resp, w.rows[0])
		}
		w.compact()
		want := listing(t, w.c, 0)
		testaid.Must(t, k.Stop())
		if got := listing(t, n.launch(t, harness.KeelsonBinary(t)).await(t), 0); got != want {
			t.Errorf("keelson has\n%s\nkine had\n%s", got, want)
		}
	})
}
