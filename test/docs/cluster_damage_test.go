package docs

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"

	"github.com/keelson-io/keelson/internal/testaid"
)

// damagedValue is a value that damage finds in the Raft log.
const damagedValue = "a-value-in-the-raft-log"

// damage stops the node and flips a bit in its Raft log. The node must then refuse to start,
// and point to the page.
func (m *machine) damage(start string) {
	t := m.t
	t.Helper()
	testaid.Must(t, m.server.Stop())
	files, err := filepath.Glob(m.Path("/var/lib/keelson/raft/wal/*.wal"))
	if err != nil || len(files) != 1 {
		t.Fatalf("the Raft log is %q: %v", files, err)
	}
	log, err := os.ReadFile(files[0])
	testaid.Must(t, err)
	at := bytes.Index(log, []byte(damagedValue))
	if at < 0 {
		t.Fatal("the Raft log lacks the value")
	}
	log[at] ^= 1
	testaid.Must(t, os.WriteFile(files[0], log, 0o600))

	m.launch(start)
	m.Says(m.server, "A damaged node")
	<-m.server.Done()
	if err := m.server.Stop(); err == nil {
		t.Errorf("a damaged node exits without an error:\n%s", m.server.LogTail(5))
	}
	if out, err := m.Try("keelson check --data-dir=/var/lib/keelson"); err == nil || !strings.Contains(out, "only node") {
		t.Errorf("keelson check of a damaged node: %v\n%s", err, out)
	}
}

// replacesDamaged damages b, and replaces it while a and c have a majority.
func (ms *machines) replacesDamaged(start, add, promote string) {
	t, page, a, b := ms.t, ms.page, ms.all["a"], ms.all["b"]
	ms.serve(start, "a", "b", "c")
	b.Run("ETCDCTL_ENDPOINTS=https://10.0.0.2:2379 etcdctl put before " + damagedValue)
	id := a.members("a", "b", "c")["b"].id
	b.damage(start)

	a.repeat(strings.Replace(page.Take(t, clusterDamaged, "etcdctl member remove"), "<id>", id, 1), "unhealthy cluster")
	b.Run(page.Take(t, clusterDamaged, "mv "))
	a.repeat(page.Take(t, clusterDamaged, "etcdctl member add b"), "unhealthy cluster")
	b.serve(b.joins(strings.Replace(add, ",b=", ",c=https://10.0.0.3:2380,b=", 1), start))
	a.promote(promote, a.members("a", "b?", "c")["b"].id)
	a.members("a", "b", "c")
	if got := b.Run("ETCDCTL_ENDPOINTS=https://10.0.0.2:2379 etcdctl get before --print-value-only"); strings.TrimSpace(got) != damagedValue {
		t.Errorf("the new b has %q", got)
	}
}

// rescues damages the only node of a cluster, and continues with a copy of its database.
func (ms *machines) rescues(start string) {
	t, page, a := ms.t, ms.page, ms.all["a"]
	flags := others(start, "--name", "--data-dir", "--initial-cluster")
	alone := "keelson --name=a --data-dir=/var/lib/keelson --listen-peer-urls=https://10.0.0.1:2380 " + flags
	a.serve(alone)
	a.Run("etcdctl put before " + damagedValue)
	a.damage(alone)

	page.Leave(t, "TestRescueWithPackage runs it", clusterRescue, "chown")
	rescue := page.Take(t, clusterRescue, "mkdir ")
	a.Run(rescue)
	rescued := strings.Replace(page.Take(t, clusterRescue, "keelson --name=a"), "…", flags, 1)
	a.serve(rescued)
	a.members("a")
	if got := a.Run(page.Take(t, clusterRescue, "etcdctl auth status")); !strings.Contains(got, "Authentication Status: false") {
		t.Errorf("auth status: %s", got)
	}
	a.Run("etcdctl put after 1")
	testaid.Must(t, a.server.Stop())
	if out, err := a.Try(rescue); err == nil {
		t.Errorf("a second rescue succeeds:\n%s", out)
	}
	a.serve(rescued)
	a.has("after", "before")
	if out, err := a.Try("etcdctl get before --rev=3"); err == nil || !strings.Contains(out, "compacted") {
		t.Errorf("a revision that the lost Raft log may have used is served: %v\n%s", err, out)
	}
}
