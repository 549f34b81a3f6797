// Package cluster runs three or five keelsons that replicate their data. It disturbs the
// nodes, their disks, their clocks and the network between them, and compares what
// clients were told with each other and with the log.
//
// Random choices follow from a seed, which a failing test prints at its end: KEELSON_SEED
// repeats it. KEELSON_CRASH_ROUNDS sets how often each kind of fault is injected (default
// 1).
package cluster

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid/clustertest"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/faults"
)

// election is the nodes' --election-timeout.
const election = 500 * time.Millisecond

// node is one keelson. The other nodes reach it through proxy.
type node struct {
	*harness.Server
	name   string
	proxy  *harness.Proxy
	client *clientv3.Client
}

// cluster is a list of nodes, some of which may no longer be members.
type cluster struct {
	t     *testing.T
	dir   string // of the sockets of the proxies
	nodes []*node
}

// startCluster starts a new cluster of n nodes.
func startCluster(t *testing.T, n int) *cluster {
	t.Helper()
	return startClusterOf(t, n, func(int) string { return harness.KeelsonBinary(t) })
}

// startClusterOf starts a new cluster of n nodes, each with its own program.
func startClusterOf(t *testing.T, n int, program func(i int) string) *cluster {
	t.Helper()
	return startClusterWith(t, n, func(i int, x *node) { x.Program = program(i) })
}

// startClusterWith starts a new cluster of n nodes after prepare was called for each of
// them.
func startClusterWith(t *testing.T, n int, prepare func(i int, x *node)) *cluster {
	t.Helper()
	c := &cluster{t: t, dir: harness.TempDir(t)}
	for range n {
		c.newNode()
	}
	initial := c.urls(c.nodes...)
	for i, x := range c.nodes {
		x.Server = c.server(x, "--initial-cluster", initial)
		prepare(i, x)
	}
	for _, x := range clustertest.Start(c.nodes...) {
		x.client = faults.NewClient(t, x.Endpoint)
	}
	return c
}

// newNode prepares one more node, without starting it.
func (c *cluster) newNode() *node {
	name := fmt.Sprint("n", len(c.nodes))
	x := &node{name: name, proxy: harness.StartProxyTo(c.t, filepath.Join(c.dir, name))}
	c.nodes = append(c.nodes, x)
	return x
}

// server returns the process of x, not started yet.
func (c *cluster) server(x *node, args ...string) *harness.Server {
	c.t.Helper()
	return harness.NewServer(c.t, harness.Keelson, harness.KeelsonBinary(c.t), append([]string{
		"--name", x.name, "--listen-peer-urls", "unix://" + filepath.Join(c.dir, x.name),
		"--heartbeat-interval", "50", "--election-timeout", fmt.Sprint(election.Milliseconds()), "--snapshot-count", "500", "--strict-reconfig-check=false",
	}, args...)...)
}

// peerURL is the URL at which the other nodes reach x.
func (x *node) peerURL() string { return "unix://" + x.proxy.Socket() }

// urls returns the value of --initial-cluster for nodes.
func (c *cluster) urls(nodes ...*node) string {
	var members clustertest.Members
	for _, x := range nodes {
		members = append(members, clustertest.Member{Name: x.name, PeerURL: x.peerURL()})
	}
	return members.InitialCluster()
}

func (x *node) status(ctx context.Context) (*clientv3.StatusResponse, error) {
	try, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	return x.client.Status(try, x.Endpoint)
}

func (x *node) leads(ctx context.Context) bool {
	status, err := x.status(ctx)
	return err == nil && status.Leader == status.Header.MemberId
}

// leader waits until a majority of the nodes follows one leader, and returns it.
func (c *cluster) leader() *node {
	c.t.Helper()
	leader, _ := clustertest.Leader(c.t, c.nodes, func(x *node) bool {
		try, cancel := context.WithTimeout(c.t.Context(), time.Second)
		defer cancel()
		_, err := x.client.Get(try, "leader")
		return err == nil && x.leads(c.t.Context())
	})
	return leader
}

// others returns all nodes except those of.
func (c *cluster) others(of ...*node) []*node { return without(c.nodes, of...) }

func without(nodes []*node, of ...*node) []*node {
	return slices.DeleteFunc(slices.Clone(nodes), func(x *node) bool { return slices.Contains(of, x) })
}

func names(nodes []*node) string {
	var all []string
	for _, x := range nodes {
		all = append(all, x.name)
	}
	return strings.Join(all, " ")
}

// serve waits until each of nodes answers a write and a linearizable read.
func (c *cluster) serve(after string, nodes ...*node) {
	c.t.Helper()
	var took []string
	for _, x := range nodes {
		took = append(took, fmt.Sprint(x.name, " ", faults.Serves(c.t, x.Server, x.client, x.name, after).Round(time.Millisecond)))
	}
	c.t.Logf("after %s serve %s", after, strings.Join(took, ", "))
}

// startLoad starts clients that race through nodes.
func (c *cluster) startLoad(load *faults.Load, nodes ...*node) *faults.Load {
	for _, x := range nodes {
		load.Add(x.name, x.Endpoint)
	}
	return load
}

// finish ends the load, and compares what its clients were told with the log, and the
// data of the nodes with each other.
func (c *cluster) finish(load *faults.Load, nodes ...*node) {
	t := c.t
	t.Helper()
	load.End()
	var last int64
	faults.Retry(t, "the last put", func(ctx context.Context) error {
		resp, err := nodes[0].client.Put(ctx, "last", "")
		if err == nil {
			last = resp.Header.Revision
		}
		return err
	})
	c.sameData(nodes...)
	load.Check(faults.ReadLog(t, nodes[0].client, last), last)
}

// sameData compares the hashes of nodes at one revision.
func (c *cluster) sameData(nodes ...*node) {
	t := c.t
	t.Helper()
	var hashes []uint32
	var revision int64 // it may grow meanwhile: leases expire
	for _, x := range nodes {
		faults.Retry(t, "the hash of "+x.name, func(ctx context.Context) error {
			resp, err := x.client.Get(ctx, "last") // waits until the node has caught up
			if err != nil {
				return err
			}
			if revision == 0 {
				revision = resp.Header.Revision
			}
			h, err := x.client.HashKV(ctx, x.Endpoint, revision)
			if err == nil {
				hashes = append(hashes, h.Hash)
			}
			return err
		})
		if hashes[len(hashes)-1] != hashes[0] {
			t.Errorf("the data of %s differs: %x", x.name, hashes)
		}
	}
}
