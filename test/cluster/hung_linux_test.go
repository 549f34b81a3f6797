package cluster

import (
	"context"
	"fmt"
	"net/http"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/faultdisk"
	"github.com/keelson-io/keelson/test/internal/faults"
)

// onDisks is a cluster whose disks can hang.
type onDisks struct {
	*cluster
	disks []*faultdisk.Disk
}

// startOnDisks starts n nodes. Two nodes get a witness.
func startOnDisks(t *testing.T, n int) onDisks {
	t.Helper()
	var c onDisks
	for range n {
		c.disks = append(c.disks, faultdisk.New(t, harness.KeelsonBinary(t)))
	}
	if n == 2 {
		c.cluster = startPair(t, nil, c.disks[0].Program, c.disks[1].Program).cluster
	} else {
		c.cluster = startClusterOf(t, n, func(i int) string { return c.disks[i].Program })
	}
	return c
}

func (c onDisks) hang(nodes ...*node) (resume func()) {
	var resumes []func()
	for _, x := range nodes {
		resumes = append(resumes, c.disks[indexOf(c.nodes, x)].Hang())
	}
	resume = func() {
		for _, f := range resumes {
			f()
		}
	}
	c.t.Cleanup(resume)
	return resume
}

func (c onDisks) pick(role string) *node {
	leader := c.leader()
	if role == "leader" {
		return leader
	}
	return c.others(leader)[0]
}

// user does what kube-apiserver does, and repeats nothing.
type user struct {
	t      *testing.T
	client *clientv3.Client
	key    string
	events clientv3.WatchChan
	rounds int
}

func newUser(t *testing.T, key string, nodes ...*node) *user {
	t.Helper()
	var endpoints []string
	for _, x := range nodes {
		endpoints = append(endpoints, x.Endpoint)
	}
	u := &user{t: t, client: faults.NewClient(t, endpoints...), key: key}
	u.events = u.client.Watch(clientv3.WithRequireLeader(t.Context()), key, clientv3.WithCreatedNotify())
	if resp := <-u.events; !resp.Created {
		t.Fatalf("%s: the watch was not created: %v", key, resp.Err())
	}
	return u
}

// round writes with a new lease, and expects the write in reads and as the next event.
func (u *user) round() error {
	ctx, cancel := context.WithTimeout(u.t.Context(), time.Minute)
	defer cancel()
	u.rounds++
	value := fmt.Sprint(u.rounds)
	lease, err := u.client.Grant(ctx, 600)
	if err != nil {
		return fmt.Errorf("%s: grant: %w", u.key, err)
	}
	if _, err := u.client.Txn(ctx).Then(clientv3.OpPut(u.key, value, clientv3.WithLease(lease.ID))).Commit(); err != nil {
		return fmt.Errorf("%s: write: %w", u.key, err)
	}
	reads := [][]clientv3.OpOption{nil, {clientv3.WithPrefix()}}
	if len(u.client.Endpoints()) == 1 { // which shows a client its own writes
		reads = [][]clientv3.OpOption{{clientv3.WithSerializable()}, nil, {clientv3.WithPrefix()}}
	}
	for _, opts := range reads {
		resp, err := u.client.Get(ctx, u.key, opts...)
		if err != nil {
			return fmt.Errorf("%s: read: %w", u.key, err)
		}
		if len(resp.Kvs) != 1 || string(resp.Kvs[0].Value) != value {
			return fmt.Errorf("%s: read %v after writing %s", u.key, resp.Kvs, value)
		}
	}
	return u.awaitEvent(ctx, value)
}

func (u *user) awaitEvent(ctx context.Context, value string) error {
	for {
		select {
		case resp, open := <-u.events:
			if resp.IsProgressNotify() {
				continue
			}
			if !open || len(resp.Events) != 1 || string(resp.Events[0].Kv.Value) != value {
				return fmt.Errorf("%s: the watch has %v after writing %s: %w", u.key, resp.Events, value, resp.Err())
			}
			return nil
		case <-ctx.Done():
			return fmt.Errorf("%s: the watch is silent", u.key)
		}
	}
}

// work lets the users do some rounds side by side, and ends the test if one fails.
func work(t *testing.T, rounds int, users ...*user) {
	t.Helper()
	var working sync.WaitGroup
	for _, u := range users {
		working.Go(func() {
			for range rounds {
				if err := u.round(); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	working.Wait()
	if t.Failed() {
		t.FailNow()
	}
}

// TestHungNodeHoldsNoClient: clients of all nodes, and of the hung one alone, work while its disk hangs and afterwards.
func TestHungNodeHoldsNoClient(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for _, n := range []int{3, 2, 5} {
		for _, role := range []string{"follower", "leader"} {
			t.Run(fmt.Sprint(role, " of ", n), func(t *testing.T) {
				testHungNode(t, startOnDisks(t, n), role)
			})
		}
	}
}

func testHungNode(t *testing.T, c onDisks, role string) {
	sick := c.pick(role)
	users := []*user{newUser(t, "alone", sick), newUser(t, "first", c.nodes...), newUser(t, "second", c.nodes...)}
	work(t, 3, users...)
	load := c.startLoad(faults.StartLoad(t, testaid.NewRandom(t)), sick, c.others(sick)[0])
	load.Flows("before the fault")

	resume := c.hang(sick)
	began := time.Now()
	if role == "leader" { // the writes that it has accepted wait for its disk
		healthy := c.others(sick)
		c.serve("a hung disk", healthy...)
		harness.Eventually(t, "the hung node follows", func() bool { return !sick.leads(t.Context()) })
	}
	work(t, 1, users...)
	t.Logf("clients work again after %v", time.Since(began).Round(time.Millisecond))
	work(t, 2*len(c.nodes), append(users, newUser(t, "new", sick))...)

	awaitHTTP(t, sick.Server, "/metrics", http.StatusOK, "\nkeelson_relaying 1")
	awaitHTTP(t, sick.Server, "/readyz/write", http.StatusServiceUnavailable, "its disk does not respond")
	awaitHTTP(t, sick.Server, "/livez", http.StatusOK, "ok")
	awaitProblem(t, sick.Server, sick.name+" relays its clients' requests")
	health := exec.CommandContext(t.Context(), harness.Tool(t, "etcdctl"), "--endpoints", sick.Endpoint, "endpoint", "health")
	if out, err := health.CombinedOutput(); err != nil {
		t.Errorf("etcdctl endpoint health: %v\n%s", err, out)
	}

	resume()
	harness.Eventually(t, "the node answers for itself", func() bool {
		work(t, 1, users...)
		return !sick.relays(t)
	})
	work(t, 3, users...)
	c.finish(load, c.nodes...)
}

func (x *node) relays(t *testing.T) bool {
	t.Helper()
	_, metrics, err := x.Get(t.Context(), "/metrics")
	testaid.Must(t, err)
	return strings.Contains(metrics, "\nkeelson_relaying 1")
}

// TestHungNodeBesideReleasedLeader: the leader needs nothing else to answer for a node.
func TestHungNodeBesideReleasedLeader(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	disk := faultdisk.New(t, harness.KeelsonBinary(t))
	released := harness.PreviousBinary(t)
	programs := []string{disk.Program, released, released}
	c := onDisks{startClusterOf(t, 3, func(i int) string { return programs[i] }), []*faultdisk.Disk{disk}}
	c.makeLeader(c.nodes[1])
	u := newUser(t, "alone", c.nodes[0])
	defer c.hang(c.nodes[0])()
	work(t, 3, u)
}

// TestStallFailsNothing: a client with one endpoint notices only a pause when that node's disk stalls once.
func TestStallFailsNothing(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for _, role := range []string{"follower", "leader"} {
		t.Run(role, func(t *testing.T) {
			t.Parallel()
			c := startOnDisks(t, 3)
			sick := c.pick(role)
			u := newUser(t, "alone", sick)
			quiet := newUser(t, "quiet", sick) // its last event is compacted
			work(t, 2, u)
			resp, err := sick.client.Put(t.Context(), "other", "")
			testaid.Must(t, err)
			_, err = sick.client.Compact(t.Context(), resp.Header.Revision)
			testaid.Must(t, err)

			over := time.Now().Add(3 * time.Second)
			time.AfterFunc(time.Until(over), c.hang(sick))
			harness.Eventually(t, "the stall is over", func() bool {
				work(t, 1, u)
				return time.Now().After(over) && !sick.relays(t)
			})
			work(t, 1, u, quiet)
		})
	}
}

// TestSharedStallEndsNoWatch: while no majority can write, there is no better node, so clients wait.
func TestSharedStallEndsNoWatch(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for name, stalled := range map[string]func(c onDisks) []*node{
		"all":       func(c onDisks) []*node { return c.nodes },
		"followers": func(c onDisks) []*node { return c.others(c.leader()) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := startOnDisks(t, 3)
			var streams []pb.Watch_WatchClient // etcd's client would hide their end
			for _, x := range c.nodes {
				stream, err := pb.NewWatchClient(x.client.ActiveConnection()).Watch(clientv3.WithRequireLeader(t.Context()))
				testaid.Must(t, err)
				create := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("after")}}
				testaid.Must(t, stream.Send(&pb.WatchRequest{RequestUnion: create}))
				_, err = stream.Recv()
				testaid.Must(t, err)
				streams = append(streams, stream)
			}
			load := c.startLoad(faults.StartLoad(t, testaid.NewRandom(t)), c.nodes...)
			load.Flows("before the stall")
			nodes := stalled(c)
			resume := c.hang(nodes...)
			awaitHTTP(t, nodes[0].Server, "/metrics", http.StatusOK, "keelson_pending_write_seconds [4-9]")
			resume()
			faults.Retry(t, "a write", func(ctx context.Context) error {
				_, err := c.nodes[0].client.Put(ctx, "after", "")
				return err
			})
			for i, stream := range streams {
				if resp, err := stream.Recv(); len(resp.GetEvents()) == 0 {
					t.Errorf("the watch on %s has %v, %v", c.nodes[i].name, resp, err)
				}
			}
			c.finish(load, c.nodes...)
		})
	}
}

// TestHungLeaderReleasesQueuedWrites: only the batches that a leader has proposed at the start of a hang wait for its disk.
func TestHungLeaderReleasesQueuedWrites(t *testing.T) {
	t.Parallel()
	c := startOnDisks(t, 3)
	sick := c.leader()
	c.serve("the start", sick)
	resume := c.hang(sick)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	put := func(key string) error {
		_, err := sick.client.Put(ctx, key, "")
		return err
	}
	proposed := make(chan error, 1)
	go func() { proposed <- put("proposed") }()
	harness.Eventually(t, "the first write waits for the disk, or has gone to another leader", func() bool {
		_, metrics, err := sick.Get(ctx, "/metrics")
		var seconds float64
		_, rest, _ := strings.Cut(metrics, "\nkeelson_pending_write_seconds ")
		_, _ = fmt.Sscan(rest, &seconds) // without the metric, it keeps waiting
		return len(proposed) > 0 || err == nil && seconds > 0.1
	})
	testaid.Must(t, put("queued"))
	resume()
	testaid.Must(t, <-proposed)
}
