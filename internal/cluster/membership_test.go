package cluster_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sirupsen/logrus"
	"github.com/sirupsen/logrus/hooks/test"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/cluster"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/net/listen"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/embedtest"
	"github.com/keelson-io/keelson/internal/testaid/etcdtest"
	"github.com/keelson-io/keelson/internal/testaid/nodetest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/embed"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// TestClusterGrows: a server that ran alone becomes the first node, with its
// data, and others join it.
func TestClusterGrows(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	alone := embedtest.Config(dir, 1)
	alone.Cluster = embed.ClusterConfig{}
	first := embedtest.Start(t, alone)
	for i := range 10 {
		if _, err := first.Client().Put(ctx, "k", string(bytes.Repeat([]byte{'a' + byte(i)}, 1000))); err != nil {
			t.Fatalf("Put: %v", err)
		}
	}
	if err := first.Close(); err != nil {
		t.Fatalf("Close: %v", err)
	}
	nodes := []*embedtest.Node{embedtest.Start(t, embedtest.Config(dir, 1, 1))}
	first, _ = embedtest.Leader(t, nodes...)
	if got, err := first.Client().Get(ctx, "k"); err != nil || got.Kvs[0].Version != 10 {
		t.Fatalf("the data is not there any more: %v, %v", got, err)
	}
	for i := 2; i <= 3; i++ {
		added, err := first.Client().MemberAddAsLearner(ctx, []string{fmt.Sprintf("unix://%s/p%d", dir, i)})
		if err != nil {
			t.Fatalf("MemberAdd: %v", err)
		}
		cfg := embedtest.Joining(dir, i, 1, i)
		if i == 3 { // it was killed before it had got anything
			joinAndDie(t, cfg.DataDir, first, added.Member.ID)
		}
		learner := embedtest.Start(t, cfg)
		<-learner.Ready()
		if _, err := learner.Client().Put(ctx, "k", "x"); i == 2 && !errors.Is(err, rpctypes.ErrGRPCNotSupportedForLearner) && (err == nil || !strings.Contains(err.Error(), "learner")) {
			t.Errorf("Put through a learner: %v", err)
		}
		for {
			_, err := first.Client().MemberPromote(ctx, added.Member.ID)
			if err == nil {
				break
			}
			if !errors.Is(err, rpctypes.ErrMemberLearnerNotReady) && !errors.Is(err, rpctypes.ErrMemberNotEnoughStarted) {
				t.Fatalf("MemberPromote: %v", err)
			}
		}
		nodes = append(nodes, learner)
		got, err := learner.Client().Get(ctx, "k")
		for err != nil && strings.Contains(err.Error(), "learner") && ctx.Err() == nil { // it has yet to hear of it
			got, err = learner.Client().Get(ctx, "k")
		}
		if err != nil || got.Kvs[0].Version != 10 {
			t.Fatalf("the node that joined has %v, %v", got, err)
		}
	}
	sameHash(ctx, t, nodes)
	etcdtest.AwaitNames(ctx, t, nodes[2].Client(), 3) // else nobody can be removed
	removed := nodes[2]
	if _, err := first.Client().MemberRemove(ctx, removed.ID); err != nil {
		t.Fatalf("MemberRemove: %v", err)
	}
	<-removed.Done()
	if err := removed.Err(); !errors.Is(err, eventlog.ErrRemoved) {
		t.Errorf("the removed node ended with %v", err)
	}
	status, err := first.Client().Status(ctx, first.Endpoint())
	if err != nil || status.Leader == 0 || status.RaftTerm < 2 || status.RaftAppliedIndex < 5 {
		t.Errorf("Status: %v, %v", status, err)
	}
}

// joinAndDie leaves what a node leaves that has joined and received no data.
func joinAndDie(t *testing.T, dir string, first *embedtest.Node, id uint64) {
	t.Helper()
	cluster, _ := first.Member.IDs()
	log, err := raftlog.Open(t.Context(), raftlog.Options{Dir: dir, Cluster: cluster, ID: id})
	if err == nil {
		err = log.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
}

// TestPeerURLs: URLs of nodes are stored as the others write them, however they
// were given, and such as cannot be reached are refused.
func TestPeerURLs(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	for change, want := range map[string]string{
		"n1=http://127.0.0.1:1,n2=https://127.0.0.1:2":   "for all peer URLs, or for none",
		"n1=http://127.0.0.1:1,n2=http://127.0.0.1":      "is not name=URL",
		"n1=http://127.0.0.1:1,n2=http://127.0.0.1:1":    "is listed twice",
		"n1=https://127.0.0.1:1,n2=https://127.0.0.1:2":  "needs --peer-cert-file",
		"n2=http://127.0.0.1:1":                          "does not have this node",
		"n1=http://node.invalid:1,n2=http://127.0.0.1:2": "listen on an IP address",
	} {
		cfg := embedtest.Config(dir, 1, 1)
		cfg.Cluster.InitialCluster = change
		if err := embedtest.New(t, cfg).Launch(t.Context()); !errors.Is(err, embed.ErrConfig) || !strings.Contains(err.Error(), want) {
			t.Errorf("start with %s: %v, want %q", change, err, want)
		}
	}
	cfg := embedtest.Config(dir, 1, 1)
	cfg.Cluster.InitialCluster = " n1 = " + strings.TrimPrefix(cfg.Cluster.InitialCluster, "n1=") + " "
	cfg.Cluster.InitialAdvertisePeerURLs = []string{fmt.Sprintf(" unix://%s/p1", dir)}
	n := embedtest.Start(t, cfg)
	embedtest.Leader(t, n)

	other := fmt.Sprintf("unix://%s/p2", dir)
	added, err := n.Client().MemberAddAsLearner(t.Context(), []string{" " + other + " ", fmt.Sprintf("unix:%s/o2", dir)})
	if err != nil {
		t.Fatalf("MemberAdd: %v", err)
	}
	if want := []string{fmt.Sprintf("unix://%s/o2", dir), other}; !slices.Equal(added.Member.PeerURLs, want) {
		t.Errorf("the member has the peer URLs %q, want %q", added.Member.PeerURLs, want)
	}
	if _, err := n.Client().MemberUpdate(t.Context(), added.Member.ID, []string{other + " "}); err != nil {
		t.Fatalf("MemberUpdate: %v", err)
	}
	list, err := n.Client().MemberList(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range list.Members {
		if m.ID == added.Member.ID && !slices.Equal(m.PeerURLs, []string{other}) {
			t.Errorf("the member has the peer URLs %q, want %q", m.PeerURLs, other)
		}
	}
	if _, err := n.Client().MemberAdd(t.Context(), []string{"unixs://" + dir + "/p3"}); !errors.Is(err, rpctypes.ErrMemberBadURLs) {
		t.Errorf("MemberAdd of a voter that is not reached: %v", err)
	}
	for url, unneeded := range map[string]uint64{"unixs://" + dir + "/p3": added.Member.ID, "unixs://" + dir + "/p4": n.ID} {
		if _, err := n.Client().MemberUpdate(t.Context(), unneeded, []string{url}); err != nil {
			t.Errorf("MemberUpdate of one that no majority needs others to reach: %v", err)
		}
	}
	if _, err := n.Client().MemberRemove(t.Context(), added.Member.ID); err != nil {
		t.Fatalf("MemberRemove: %v", err)
	}
	if _, err := n.Client().MemberAddAsLearner(t.Context(), []string{"unixs://" + dir + "/p5"}); err != nil {
		t.Errorf("MemberAdd of a learner: %v", err)
	}
}

// TestClusterRemovesLeader: of two nodes the one that leads can be removed,
// through itself; the other one continues alone.
func TestClusterRemovesLeader(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	nodes := embedtest.StartAll(t, embedtest.Configs(dir, 2)...)
	leader, other := embedtest.Leader(t, nodes...)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	if _, err := leader.Client().Put(ctx, "k", "1"); err != nil {
		t.Fatalf("Put: %v", err)
	}
	_, removed := leader.Client().MemberRemove(ctx, leader.ID) // the node may stop before it answers
	select {
	case <-leader.Done():
	case <-ctx.Done():
		t.Fatalf("the leader keeps running; MemberRemove: %v", removed)
	}
	if err := leader.Err(); !errors.Is(err, eventlog.ErrRemoved) {
		t.Errorf("the leader that was removed ended with %v", err)
	}
	if _, err := other.Client().Put(ctx, "k", "2"); err != nil {
		t.Fatalf("Put without it: %v", err)
	}
	list, err := other.Client().MemberList(ctx)
	if err != nil || len(list.Members) != 1 || list.Members[0].ID != other.ID {
		t.Errorf("MemberList: %v, %v", list, err)
	}
}

// TestSteadyNodes: as in etcd, members change once a majority has been connected for
// 5 s, unless somebody says that this does not matter.
func TestSteadyNodes(t *testing.T) {
	cluster.SetSteadyTime(t, time.Hour)
	dir, ctx := testaid.ShortDir(t), testaid.Context(t)
	nodes := embedtest.StartAll(t, embedtest.Configs(dir, 3, func(cfg *embed.Config) { cfg.Cluster.AnyReconfig = false })...)
	leader, follower := embedtest.Leader(t, nodes...)
	if _, err := leader.Client().MemberRemove(ctx, follower.ID); !errors.Is(err, rpctypes.ErrUnhealthy) {
		t.Errorf("a node was removed at once: %v", err)
	}
	cluster.SetSteadyTime(t, 100*time.Millisecond)
	testaid.Eventually(t, "a learner is added", func() bool {
		_, err := leader.Client().MemberAddAsLearner(ctx, []string{"unix://" + dir + "/p4"})
		if err != nil && !errors.Is(err, rpctypes.ErrUnhealthy) {
			t.Fatal(err)
		}
		return err == nil
	})
}

func TestOlderNewcomerIsRefused(t *testing.T) {
	t.Parallel()
	dir, ctx := testaid.ShortDir(t), testaid.Context(t)
	leader := embedtest.StartAll(t, embedtest.Configs(dir, 1)...)[0]
	testaid.Eventually(t, "the newcomer is refused for its age", func() bool { // the roster follows the first election
		err := leader.Member.AddFormatless(ctx, "unix://"+dir+"/p2")
		return err != nil && strings.Contains(err.Error(), "older keelson")
	})
}

// join starts a node that joins, and returns what Start returns, once it does.
func join(ctx context.Context, t *testing.T, cfg embed.Config) (*test.Hook, <-chan error) {
	t.Helper()
	n := embedtest.New(t, cfg)
	started := make(chan error, 1)
	go func() {
		err := n.Launch(ctx)
		if err == nil {
			t.Cleanup(func() { _ = n.Close() }) // the others may be gone
		}
		started <- err
	}()
	return n.Log, started
}

// awaitReason waits until an error with text is logged.
func awaitReason(t *testing.T, hook *test.Hook, text string) {
	t.Helper()
	testaid.Eventually(t, "the log has the error "+text, func() bool {
		return slices.ContainsFunc(hook.AllEntries(), func(e *logrus.Entry) bool {
			err, _ := e.Data[logrus.ErrorKey].(error)
			return err != nil && strings.Contains(err.Error(), text)
		})
	})
}

// TestJoinWaits: a node that joins waits for the cluster, whose nodes may be
// started after it, and is told what is missing.
func TestJoinWaits(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	cfg := embedtest.Config(dir, 1, 1)
	first := embedtest.StartAll(t, cfg)[0]
	addLearner(t, first, dir, 2) // beforehand: a node that is no member soon gives up
	nodetest.CloseNodes(t, first)
	hook, started := join(ctx, t, embedtest.Joining(dir, 2, 1, 2))
	awaitReason(t, hook, "no node in --initial-cluster has answered")
	embedtest.Start(t, cfg)
	if err := <-started; err != nil {
		t.Errorf("Start: %v", err)
	}
}

// TestJoinWithoutQuorum: a node that joins a cluster without a leader logs that,
// and can be stopped.
func TestJoinWithoutQuorum(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	dir := testaid.ShortDir(t)
	embedtest.Start(t, embedtest.Config(dir, 1, 1, 2))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	hook, started := join(ctx, t, embedtest.Joining(dir, 3, 1, 3))
	awaitReason(t, hook, "which takes a leader")
	awaitReason(t, hook, "no answer within 5s")
	cancel()
	if err := <-started; !errors.Is(err, context.Canceled) {
		t.Errorf("Start: %v", err)
	}
}

// TestJoinRefused: a node that nobody has added does not wait for ever.
func TestJoinRefused(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	dir := testaid.ShortDir(t)
	embedtest.Start(t, embedtest.Config(dir, 1, 1))
	began := time.Now()
	err := embedtest.New(t, embedtest.Joining(dir, 2, 1, 2)).Launch(t.Context())
	if !errors.Is(err, embed.ErrConfig) || !strings.Contains(err.Error(), "etcdctl member add") {
		t.Errorf("Start: %v", err)
	}
	if took := time.Since(began); tier.Runs("full") && took < listen.Patience {
		t.Errorf("Start returns after %v, and systemd gives up", took)
	}
}

// TestJoinAdvice: a node that was to join, but began its own cluster, and one that was
// removed, both join with an empty data directory.
func TestJoinAdvice(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	s := embedtest.Start(t, embedtest.Config(dir, 1, 1))
	first, second := s, embedtest.Joining(dir, 2, 1, 2)
	s.AwaitReady()
	write(t, first, "k")

	// The stray does not stop the first node, young as that is.
	stray := embedtest.Start(t, embedtest.Config(dir, 2, 1, 2))
	testaid.AwaitLine(t, s.Log, "keeps serving it")
	nodetest.CloseNodes(t, stray)
	for range 2 {
		added, err := first.Client().MemberAddAsLearner(testaid.Context(t), []string{"unix://" + dir + "/p2"})
		testaid.Must(t, err)
		testaid.Must(t, os.RemoveAll(second.DataDir))
		joined := embedtest.StartAll(t, second)[0]
		if got, err := joined.Client().Get(testaid.Context(t), "k", clientv3.WithSerializable()); err != nil || got.Count != 1 {
			t.Fatalf("%v, %v", got, err)
		}
		_, err = first.Client().MemberRemove(testaid.Context(t), added.Member.ID)
		testaid.Must(t, err)
		if err := joined.Wait(); !errors.Is(err, eventlog.ErrRemoved) {
			t.Fatalf("the removed node ends with %v", err)
		}
	}
}

// TestClusterOfOne: a server with peer URLs and no --initial-cluster is a node, as in
// etcd: others can be added to it.
func TestClusterOfOne(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	peer := "unix://" + dir + "/p1"
	for name, c := range map[string]embed.ClusterConfig{
		"listens":    {ListenPeerURLs: []string{peer}},
		"advertises": {InitialAdvertisePeerURLs: []string{peer}},
	} {
		cfg := embed.Config{Name: "n1", DataDir: dir + "/" + name, ListenClientURLs: []string{"unix://" + dir + "/c1"}, Cluster: c}
		first := embedtest.Start(t, cfg)
		if _, err := first.Client().Put(testaid.Context(t), "k", "v"); err != nil {
			t.Fatalf("%s: Put: %v", name, err)
		}
		members, err := first.Client().MemberList(testaid.Context(t))
		if err != nil || len(members.Members) != 1 || !slices.Equal(members.Members[0].PeerURLs, []string{peer}) {
			t.Errorf("%s: members %v, %v", name, members, err)
		}
		if _, err := first.Client().MemberAddAsLearner(testaid.Context(t), []string{"unix://" + dir + "/p2"}); err != nil {
			t.Fatalf("%s: MemberAdd: %v", name, err)
		}
		second := embedtest.Start(t, withPeers(embedtest.Joining(dir+"/"+name, 2, 1, 2), dir))
		etcdtest.AwaitNames(testaid.Context(t), t, first.Client(), 2)
		for _, n := range []*embedtest.Node{second, first} {
			if err := n.Close(); err != nil {
				t.Errorf("%s: Close: %v", name, err)
			}
		}
		again := embedtest.Start(t, cfg)
		if got, err := again.Client().Get(testaid.Context(t), "k"); err != nil || len(got.Kvs) != 1 {
			t.Errorf("%s: after a restart: %v, %v", name, got, err)
		}
		if err := again.Close(); err != nil {
			t.Errorf("%s: Close: %v", name, err)
		}
	}
}

// withPeers is the configuration of a node whose peer URLs are below dir.
func withPeers(c embed.Config, dir string) embed.Config {
	c.Cluster.InitialCluster = "n1=unix://" + dir + "/p1,n2=unix://" + dir + "/p2"
	return c
}

// TestWithoutCluster: flags that matter only in a cluster do not make a server a node, and
// the log says so. Flags that tell a server to join a cluster never start it alone.
func TestWithoutCluster(t *testing.T) {
	t.Parallel()
	for flag, c := range map[string]embed.ClusterConfig{
		"--witness":                    {Witness: "/nowhere/share"},
		"--wal-dir":                    {WALDir: "/nowhere/wal"},
		"--heartbeat-interval":         {HeartbeatInterval: 50 * time.Millisecond},
		"--election-timeout":           {ElectionTimeout: 3 * time.Second},
		"--snapshot-count":             {SnapshotCount: 7},
		"--corrupt-check-time":         {CorruptCheckTime: time.Hour},
		"--peer-cert-file":             {PeerTLS: embed.TLS{CertFile: "x"}},
		"--peer-key-file":              {PeerTLS: embed.TLS{KeyFile: "x"}},
		"--peer-trusted-ca-file":       {PeerTLS: embed.TLS{TrustedCAFile: "x"}},
		"--peer-client-cert-auth":      {PeerTLS: embed.TLS{ClientCertAuth: true}},
		"--peer-cert-allowed-hostname": {PeerTLS: embed.TLS{AllowedHostnames: []string{"x"}}},
		"":                             {InitialClusterState: embed.ClusterStateNew, InitialClusterToken: "mine"},
	} {
		dir := testaid.ShortDir(t)
		s := embedtest.Start(t, embed.Config{DataDir: dir, ListenClientURLs: []string{"unix://" + dir + "/k.sock"}, Cluster: c})
		said := ""
		for _, e := range s.Log.AllEntries() {
			if strings.HasPrefix(e.Message, "these flags have no effect on a server without a cluster") {
				said, _ = e.Data["flags"].(string)
			}
		}
		if said != flag {
			t.Errorf("with %q the log says %q", flag, said)
		}
		if err := s.Close(); err != nil {
			t.Errorf("%s: %v", flag, err)
		}
	}
	for _, c := range []embed.ClusterConfig{{InitialClusterState: embed.ClusterStateExisting}, {InitialClusterState: embed.ClusterStateExisting, ListenPeerURLs: []string{"http://127.0.0.1:1"}}} {
		if err := (embed.Config{DataDir: t.TempDir(), Cluster: c}).Validate(); !errors.Is(err, embed.ErrConfig) || !strings.Contains(err.Error(), "--initial-cluster-state=existing needs --initial-cluster") {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
