package cluster_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/embedtest"
	"github.com/keelson-io/keelson/internal/testaid/etcdtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/embed"
)

// TestHandOver: when the leader is stopped, another node leads before it
// exits, and writes continue without an election timeout.
func TestHandOver(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	const election = 10 * time.Second
	configs := embedtest.Configs(testaid.ShortDir(t), 3, func(cfg *embed.Config) { cfg.Cluster.ElectionTimeout = election })
	nodes := embedtest.StartAll(t, configs...)
	leader, follower := embedtest.Leader(t, nodes...)
	for _, n := range nodes { // one that has a change of the members to apply does not take the leadership
		etcdtest.AwaitNames(t.Context(), t, n.Client(), len(nodes))
	}
	term := leader.Raft().Term

	ctx := testaid.Context(t)
	write(t, follower, "before")
	go func() { _ = leader.Close() }() // the node's cleanup looks at the error
	for moved := 0; moved < 10; {      // writes that another leader has taken
		testaid.Must(t, ctx.Err())
		_, err := follower.Client().Put(ctx, "k", "v")
		if errors.Is(err, rpctypes.ErrTimeout) { // others may be refused meanwhile
			t.Fatal("a write has waited in vain for the old leader")
		}
		if err == nil && follower.Raft().Term > term {
			moved++
		}
	}
	<-leader.Done()
	if testaid.CountLog(leader.Log, "it has handed the leadership over") != 1 {
		t.Errorf("the leader has not handed over:\n%s", testaid.LogText(leader.Log))
	}
	for _, n := range nodes {
		// The third node may see the old leader exit before it hears of the new one.
		if n != leader && !n.Raft().Leads {
			continue
		}
		for _, e := range n.Log.AllEntries() {
			if testaid.Says(t, e.Message, "the leader has stopped") || testaid.Says(t, e.Message, "handing over the leadership failed") {
				t.Errorf("the old or the new leader says %q", e.Message)
			}
		}
	}
}

// TestLeaderIsMissed: on a node without a majority, clients that require a
// leader get no answer at once, and their streams end after three election
// timeouts, though the node votes again and again.
func TestLeaderIsMissed(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	nodes := embedtest.StartAll(t, embedtest.Configs(testaid.ShortDir(t), 3)...)
	leader, left := embedtest.Leader(t, nodes...)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	lease, err := leader.Client().Grant(ctx, 100)
	if err != nil {
		t.Fatal(err)
	}
	required := clientv3.WithRequireLeader(ctx)
	watched, others := left.Client().Watch(required, "k", clientv3.WithCreatedNotify()), left.Client().Watch(ctx, "k", clientv3.WithCreatedNotify())
	<-watched
	<-others
	kept, err := left.Client().KeepAlive(required, lease.ID)
	if err != nil {
		t.Fatal(err)
	}
	<-kept
	closed, led := make(chan struct{}), make(chan time.Time, 1)
	go func() { led <- lastLed(left, closed) }()
	for _, n := range nodes {
		if n != left {
			_ = n.Close() // the last of them cannot hand over
		}
	}
	close(closed)
	missed := <-led
	conn, err := grpc.NewClient(left.Endpoint(), grpc.WithTransportCredentials(insecure.NewCredentials())) // clientv3 tries again
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	kv := pb.NewKVClient(conn)
	if _, err := kv.Put(required, &pb.PutRequest{Key: []byte("k")}); !errors.Is(err, rpctypes.ErrGRPCNoLeader) {
		t.Errorf("Put that requires a leader: %v", err)
	}
	// A serializable read never waits for a leader, so its error shows that such requests are refused on arrival.
	if _, err := kv.Range(required, &pb.RangeRequest{Key: []byte("k"), Serializable: true}); !errors.Is(err, rpctypes.ErrGRPCNoLeader) {
		t.Errorf("Get that requires a leader: %v", err)
	}
	if _, err := left.Client().Get(ctx, "k", clientv3.WithSerializable()); err != nil {
		t.Errorf("Get: %v", err)
	}
	if resp := <-watched; !errors.Is(resp.Err(), rpctypes.ErrNoLeader) {
		t.Errorf("the watch ended with %v, want no leader", resp.Err())
	}
	if took, patience := time.Since(missed), 3*left.Config.Cluster.ElectionTimeout; tier.Runs("full") && took < patience {
		t.Errorf("the watch ended after %v, want %v", took, patience)
	}
	for range kept { // ends without a leader
	}
	select {
	case resp := <-others:
		t.Errorf("a watch that does not require a leader got %v", resp)
	default:
	}
}

// lastLed waits until closed is closed and n has no leader. It returns the last time at which
// n had one.
func lastLed(n *embedtest.Node, closed <-chan struct{}) (last time.Time) {
	for over := false; ; time.Sleep(time.Millisecond) {
		select {
		case <-closed:
			over = true
		default:
		}
		now := time.Now() // it is lost after this, if there is one
		if n.Raft().Leader != 0 {
			last = now
		} else if over {
			return last
		}
	}
}

// TestClusterMetrics: a node says what goes on between it and the others, and
// how far it is.
func TestClusterMetrics(t *testing.T) {
	t.Parallel()
	nodes := embedtest.StartAll(t, embedtest.Configs(testaid.ShortDir(t), 3)...)
	leader, follower := embedtest.Leader(t, nodes...)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	before := nodeMetrics(t, follower)
	value := make([]byte, 100_000)
	_, _ = rand.Read(value) // so that it does not compress
	for range 10 {
		if _, err := follower.Client().Put(ctx, "k", string(value)); err != nil {
			t.Fatal(err)
		}
	}
	peer := func(m map[string]float64, name, label string, of *embedtest.Node) float64 {
		t.Helper()
		v, ok := m[fmt.Sprintf("etcd_network_peer_%s{%s=\"%x\"}", name, label, of.ID)]
		if !ok {
			t.Fatalf("there is no %s of node %x", name, of.ID)
		}
		return v
	}
	after, ofLeader := nodeMetrics(t, follower), nodeMetrics(t, leader)
	if got := peer(after, "received_bytes_total", "From", leader) - peer(before, "received_bytes_total", "From", leader); got < 1e6 || got > 3e6 {
		t.Errorf("%v bytes received from the leader, want a million and a bit", got)
	}
	testaid.Eventually(t, "a million bytes are sent to the follower", func() bool { // a message is counted after it is sent
		return peer(nodeMetrics(t, leader), "sent_bytes_total", "To", follower) >= 1e6
	})
	peer(after, "sent_failures_total", "To", leader)
	if active := fmt.Sprintf("etcd_network_active_peers{Local=\"%x\",Remote=\"%x\"}", follower.ID, leader.ID); after[active] != 1 {
		t.Errorf("%s is %v", active, after[active])
	}
	for name, want := range map[string][2]float64{ // on the leader and on the follower
		"etcd_server_has_leader": {1, 1}, "etcd_server_is_leader": {1, 0}, "etcd_server_is_learner": {0, 0},
		"etcd_server_proposals_pending": {0, 0}, "etcd_server_proposals_failed_total": {0, 0},
	} {
		if ofLeader[name] != want[0] || after[name] != want[1] {
			t.Errorf("%s: %v and %v, want %v", name, ofLeader[name], after[name], want)
		}
	}
	status, err := follower.Client().Status(ctx, follower.Endpoint())
	if err != nil {
		t.Fatal(err)
	}
	committed, applied := after["etcd_server_proposals_committed_total"], after["etcd_server_proposals_applied_total"]
	if committed-before["etcd_server_proposals_committed_total"] < 10 || applied > committed || float64(status.RaftIndex) < committed {
		t.Errorf("committed %v, applied %v after ten writes; before: %v; status %v", committed, applied, before["etcd_server_proposals_committed_total"], status)
	}
	trips := fmt.Sprintf("etcd_network_peer_round_trip_time_seconds_count{To=\"%x\"}", leader.ID)
	for nodeMetrics(t, follower)[trips] == 0 { // there is none before the first
		if ctx.Err() != nil {
			t.Fatal("no round trip within two minutes")
		}
	}
}

// TestFollowerMissedItsLeader: a node that was down while a member was added catches up
// although that member leads.
func TestFollowerMissedItsLeader(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	ctx := testaid.Context(t)
	nodes := embedtest.StartAll(t, embedtest.Configs(dir, 3)...)
	embedtest.Leader(t, nodes...)
	etcdtest.AwaitNames(ctx, t, nodes[0].Client(), 3)
	if err := nodes[2].Close(); err != nil {
		t.Fatalf("Close: %v", err)
	}
	leader, _ := embedtest.Leader(t, nodes[:2]...)
	added, err := leader.Client().MemberAddAsLearner(ctx, []string{fmt.Sprintf("unix://%s/p4", dir)})
	if err != nil {
		t.Fatalf("MemberAdd: %v", err)
	}
	nodes[2] = embedtest.Start(t, embedtest.Joining(dir, 4, 1, 2, 3, 4))
	etcdtest.AwaitNames(ctx, t, leader.Client(), 4)
	for ; !nodes[2].Raft().Leads; time.Sleep(20 * time.Millisecond) {
		leader, _ = embedtest.Leader(t, nodes...)
		_, promoted := leader.Client().MemberPromote(ctx, added.Member.ID) // refused until it has caught up
		if _, moved := leader.Client().MoveLeader(ctx, added.Member.ID); ctx.Err() != nil {
			t.Fatalf("MemberPromote: %v; MoveLeader: %v", promoted, moved)
		}
	}

	back := embedtest.Start(t, embedtest.Config(dir, 3, 1, 2, 3))
	select {
	case <-back.Ready():
	case <-ctx.Done():
		t.Fatalf("the node does not catch up: %+v", back.Raft())
	}
	etcdtest.AwaitNames(ctx, t, back.Client(), 4)
}
