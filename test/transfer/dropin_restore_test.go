package transfer

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

// TestDropInRestoreWhileRunning: keelson exits with an error when kine can use its data again.
func TestDropInRestoreWhileRunning(t *testing.T) {
	tier.Full(t)
	forTenants(t, func(t *testing.T, n tenant) {
		k := n.launch(t, harness.KeelsonBinary(t))
		k.await(t)
		if n.file == "" {
			n.run(t, "DROP TABLE kine; CREATE TABLE kine (id integer, name text)")
		} else {
			testaid.Must(t, os.Rename(n.file+".before-keelson", n.file))
		}
		k.exits(t, "a restore or an export")
		if k.Stop() == nil {
			t.Error("the exit code is 0")
		}
	})
}

// TestDropInMySQLDefaults: server defaults that kine tolerates lose no keys and stop no step, and
// keys that kine has changed under another spelling arrive as kine had them.
func TestDropInMySQLDefaults(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	n := mysqlTenant(t)
	n.run(t, "SET GLOBAL sql_select_limit = 5, GLOBAL sql_safe_updates = 1")
	l := &ledger{revisions: map[string]int64{}}
	k := n.launch(t, harness.Tool(t, "kine"))
	c := k.await(t)
	for range 10 {
		testaid.Must(t, l.create(t.Context(), c, "kine"))
	}
	for key, op := range map[string]clientv3.Op{"/case/Gone": clientv3.OpDelete("/case/gone"), "/case/Kept": clientv3.OpPut("/case/kept", "new")} {
		created, err := c.Txn(t.Context()).If(clientv3.Compare(clientv3.ModRevision(key), "=", 0)).Then(clientv3.OpPut(key, "old")).Commit()
		testaid.Must(t, err)
		other := string(op.KeyBytes())
		_, err = c.Txn(t.Context()).If(clientv3.Compare(clientv3.ModRevision(other), "=", created.Header.Revision)).Then(op).Else(clientv3.OpGet(other)).Commit()
		testaid.Must(t, err)
	}
	testaid.Must(t, k.Stop())
	for range 2 {
		k = n.launch(t, harness.KeelsonBinary(t))
		c = k.await(t)
		l.verify(t, c)
		got, err := c.Get(t.Context(), "/case/", clientv3.WithPrefix())
		testaid.Must(t, err)
		if len(got.Kvs) != 1 || string(got.Kvs[0].Key) != "/case/Kept" || string(got.Kvs[0].Value) != "new" {
			t.Errorf("keelson has %v", got.Kvs)
		}
		testaid.Must(t, k.Stop())
		n.exportSays(t, true, "kine can continue")
	}
}

// TestDropInFailedStart: a keelson that cannot serve leaves kine working. Once kine has freed the
// address, keelson takes over, and accepts values as large as kine did.
func TestDropInFailedStart(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	n, self := postgresTenant(t), harness.KeelsonBinary(t)
	old := n.launch(t, harness.Tool(t, "kine"))
	c := old.await(t)
	n.launch(t, self, "--server-cert-file=missing.crt", "--server-key-file=missing.key").exits(t, "could not start")
	busy, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	testaid.Must(t, err)
	defer busy.Close()
	next := n.launch(t, self, "--metrics-bind-address="+busy.Addr().String())
	harness.Eventually(t, "keelson waits for the port", func() bool { return strings.Contains(string(next.Log()), "stop the other process") })
	next.Kill()
	next = n.launch(t, self, "--listen-address="+old.endpoint)
	harness.Eventually(t, "keelson waits for the address", func() bool { return strings.Contains(string(next.Log()), "stop the other process") })
	large := strings.Repeat("x", 2<<20-1000)
	_, err = c.Put(t.Context(), "/large", large)
	testaid.Must(t, err)
	testaid.Must(t, old.Stop())
	harness.Eventually(t, "keelson imports", func() bool { return strings.Contains(string(next.Log()), "imported kine's table") })
	next.endpoint = old.endpoint
	put, err := next.await(t).Put(t.Context(), "/large", large, clientv3.WithPrevKV())
	testaid.Must(t, err)
	if put.PrevKv == nil {
		t.Error("kine's write is lost")
	}
}

// TestDropInDryRun: export --dry-run refuses what the export would, and changes nothing.
func TestDropInDryRun(t *testing.T) {
	tier.Full(t)
	forTenants(t, func(t *testing.T, n tenant) {
		l := n.takenOver(t, func() {})
		n.exportSays(t, true, "would give kine 3 keys", "--dry-run")
		n.kineFails(t)
		k := n.launch(t, harness.KeelsonBinary(t))
		c := k.await(t)
		l.verify(t, c)
		if strings.Contains(string(k.Log()), "imported") {
			t.Error("the dry run has handed the data back")
		}
		n.exportSays(t, false, "stop ", "--dry-run")
		file := filepath.Join(harness.TempDir(t), "snapshot.db")
		_, err := tryKeelson(t, nil, "export", "--from="+k.endpoint, "--to="+file)
		testaid.Must(t, err)
		_, err = c.Put(t.Context(), "nul\x00", "")
		testaid.Must(t, err)
		testaid.Must(t, k.Stop())
		n.exportSays(t, false, "cannot store the key", "--dry-run")
		n.exportSays(t, false, "--force replaces it", "--dry-run", "--from="+file)

		fresh := tenant{endpoint: strings.NewReplacer("/state.db", "/new/state.db", "/Tenant?", "/new?").Replace(n.endpoint)}
		if fresh.endpoint != n.endpoint { // a tenant on MySQL may not see other databases
			fresh.exportSays(t, true, "would give kine 3 keys", "--dry-run", "--from="+file)
			out, err := fresh.export(t)
			if err == nil || !strings.Contains(out, "does not exist") && !strings.Contains(out, "no such file") {
				t.Errorf("the dry run has created the destination: %v\n%s", err, out)
			}
		}
	})
}
