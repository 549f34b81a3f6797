package inspect_test

import (
	"fmt"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/query"
	"github.com/keelson-io/keelson/internal/snapshot/remote"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/proxy"
)

// busyCluster has many Deployments whose status changes, large definitions, and one Deployment that a person edits.
type busyCluster struct {
	t        *testing.T
	client   *clientv3.Client
	endpoint string // of a proxy, which counts the bytes that the server sends
	sent     atomic.Int64
	born     time.Time
}

const (
	busyObjects     = 2500 // more than a short history has
	busyDefinitions = 40
	decodeAllocs    = 300 // decoding a Deployment takes more allocations than this, and a definition ten times as many
)

func newBusyCluster(t *testing.T) *busyCluster {
	server := clitest.NewServer(t, "--history-retention=24h")
	c := &busyCluster{t: t, client: clitest.Connect(t, server.Endpoint), born: time.Now().Add(-time.Hour)}
	count := proxy.Tap(64<<10, func(data []byte) { c.sent.Add(int64(len(data))) })
	c.endpoint = "unix://" + proxy.ForTest(t, testaid.ShortDir(t)+"/proxy", func(conn proxy.Conn) {
		conn.Forward(strings.TrimPrefix(server.Endpoint, "unix://"), proxy.Copy, count)
	}).Address()
	c.write("apiextensions.k8s.io/customresourcedefinitions/ship%ds.test.io", busyDefinitions, func(i int) string {
		const text = `{"apiVersion":"apiextensions.k8s.io/v1","kind":"CustomResourceDefinition","metadata":{},"spec":{"group":"test.io",` +
			`"names":{"kind":"Ship%d","plural":"ship%[1]ds"},"scope":"Namespaced","versions":[%s{}]}}`
		return fmt.Sprintf(text, i, strings.Repeat(`{"name":"field","type":"string"},`, 2*decodeAllocs))
	})
	c.write("test.io/ship7s/shop/s%d", 1, func(int) string { return `{"apiVersion":"test.io/v1","kind":"Ship7"}` })
	c.deploy("other", busyObjects, 1, "helm", c.born)
	c.deploy("shop", 1, 1, "helm", c.born)
	return c
}

// write stores n values, and returns the revision.
func (c *busyCluster) write(key string, n int, value func(i int) string) (revision int64) {
	var puts []clientv3.Op
	for i := range n {
		puts = append(puts, clientv3.OpPut("/registry/"+fmt.Sprintf(key, i), value(i)))
		if len(puts) == 100 || i == n-1 {
			resp, err := c.client.Txn(c.t.Context()).Then(puts...).Commit()
			testaid.Must(c.t, err)
			revision, puts = resp.Header.Revision, nil
		}
	}
	return revision
}

// deploy writes Deployments of 3 KB. kubelet writes only their status.
func (c *busyCluster) deploy(namespace string, n, replicas int, writer string, at time.Time) int64 {
	entry := func(name string, at time.Time, more string) string {
		return fmt.Sprintf(`{"manager":%q,"operation":"Update","time":%q,%s}`, name, query.FormatTime(at), more)
	}
	managers, status := entry("helm", c.born, `"fieldsV1":{"f:spec":{"f:env":{}}}`), int64(0)
	if writer == "kubelet" {
		managers, status = managers+","+entry(writer, at, `"subresource":"status"`), at.Unix()
	} else if writer != "helm" {
		managers += "," + entry(writer, at, `"fieldsV1":{"f:spec":{"f:replicas":{}}}`)
	}
	return c.write("deployments/"+namespace+"/app-%d", n, func(i int) string {
		const text = `{"apiVersion":"apps/v1","kind":"Deployment","metadata":{"creationTimestamp":%q,"managedFields":[%s],` +
			`"name":"app-%d"},"spec":{"env":[%s{}],"replicas":%d},"status":{"observedGeneration":%d}}`
		env := strings.Repeat(`{"name":"SETTING","value":"some-value"},`, decodeAllocs/4)
		return fmt.Sprintf(text, query.FormatTime(c.born), managers, i, env, replicas, status)
	})
}

// cost returns the KiB that the server sends during a call, and the allocations of this process, which grow with what is decoded.
func (c *busyCluster) cost(fn func()) (kib, allocs int64) {
	var before, after runtime.MemStats
	c.sent.Store(0)
	runtime.ReadMemStats(&before)
	fn()
	runtime.ReadMemStats(&after)
	return c.sent.Load() >> 10, int64(after.Mallocs - before.Mallocs)
}

func (c *busyCluster) ask(question, answer string) (kib, allocs int64) {
	return c.cost(func() {
		stdout, stderr, _ := clitest.Run(c.t, nil, strings.Fields(question+" --from="+c.endpoint)...)
		if !strings.Contains(stdout, answer) {
			c.t.Errorf("%s lacks %q:\n%.2000s%s", question, answer, stdout, stderr)
		}
	})
}

// TestCommandCost counts what commands read and decode. It is not parallel, because it counts allocations.
func TestCommandCost(t *testing.T) {
	c := newBusyCluster(t)
	start := c.deploy("shop", 1, 1, "kubelet", c.born.Add(time.Second))
	c.deploy("other", busyObjects, 1, "kubelet", time.Now())
	edit := c.deploy("shop", 1, 5, "kubectl-edit", time.Now())
	c.ask("get deploy/app-0 -n shop", "replicas: 5") // the first command loads the table of kinds
	_, base := c.ask("get deploy/app-0 -n shop", "replicas: 5")
	list, _ := c.ask("get deploy -A -o name", "app-0")
	operations, _ := c.ask("log -A --operations -o json", "kubectl")
	const decodeAll = busyObjects * decodeAllocs
	for _, q := range []struct {
		question, answer string
		kib, allocs      int64
	}{
		{"get ship7s.test.io/s0 -n shop", "Ship7", 100, busyDefinitions * decodeAllocs},
		{"get ship7/s0 -n shop", "Ship7", list, busyDefinitions * decodeAllocs},
		{"log deploy -A --by=kubectl", "replicas", list * 5 / 4, decodeAll / 2},
		{"log -A --operations", fmt.Sprint("undo -A --operation=", edit), operations * 11 / 10, 10 * decodeAll},
		{fmt.Sprint("undo -A --dry-run --kubeconfig=/dev/null --revision=", start), "revert", list / 4, decodeAll / 2},
		{fmt.Sprint("diff -A --summary --revision=", start), "changed", 5 * list, 7 * decodeAll},
		{"top -n shop", "deployments", list / 4, decodeAll / 2},
	} {
		kib, allocs := c.ask(q.question, q.answer)
		if kib > q.kib || allocs-base > q.allocs {
			t.Errorf("%s takes %d KiB and %d allocations, want at most %d and %d", q.question, kib, allocs-base, q.kib, q.allocs)
		}
	}
}

// TestCostWithoutIndex counts the same for a server that has neither an index nor times, as etcd does.
func TestCostWithoutIndex(t *testing.T) {
	ctx, c := t.Context(), newBusyCluster(t)
	_, err := c.client.Compact(ctx, c.deploy("shop", 1, 1, "kubelet", c.born.Add(time.Second)))
	testaid.Must(t, err)
	const updates = busyObjects / 5
	want := c.deploy("other", updates, 1, "kubelet", c.born.Add(10*time.Minute))
	c.deploy("shop", 1, 5, "kubectl-edit", c.born.Add(30*time.Minute))
	r, err := past.OpenServer(ctx, clitest.Connect(t, c.endpoint), remote.ReadOptions{Serializable: true})
	testaid.Must(t, err)
	o, since := &query.Store{Reader: r, Prefix: "/registry/"}, c.born.Add(20*time.Minute)
	deployments := past.In(past.Prefix("/registry/deployments/"))
	list, _ := c.cost(func() { testaid.Must(t, r.Live(ctx, deployments, 0, func(*past.Version) error { return nil })) })

	var got int64
	kib, allocs := c.cost(func() { got, err = o.RevisionAt(ctx, since, false, 0, t.Errorf) })
	if got != want || err != nil || kib > list/2 || allocs > updates*decodeAllocs {
		t.Errorf("finding a time takes %d KiB of %d, and %d allocations: revision %d, want %d: %v", kib, list, allocs, got, want, err)
	}

	lines := 0
	deployments.Since = since
	_, allocs = c.cost(func() {
		_, err = o.Log(ctx, deployments, true, func(part []*query.LogLine) error {
			lines += len(part)
			return nil
		})
	})
	if lines != 1 || err != nil || allocs > 2*busyObjects*decodeAllocs {
		t.Errorf("%d lines since a time take %d allocations: %v", lines, allocs, err)
	}
}
