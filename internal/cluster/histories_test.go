package cluster_test

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sirupsen/logrus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/internal/health/probe"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/embedtest"
	"github.com/keelson-io/keelson/internal/testaid/nodetest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/embed"
)

// TestRefoundedCluster: two of three nodes start empty and found a cluster with the old IDs.
// The survivor stays out of it, whichever side starts last, and can continue alone.
func TestRefoundedCluster(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	configs := embedtest.Configs(testaid.ShortDir(t), 3)
	nodes := embedtest.StartAll(t, configs...)
	write(t, nodes[2], "old")
	nodetest.CloseNodes(t, nodes...)
	if err := errors.Join(os.RemoveAll(configs[0].DataDir), os.RemoveAll(configs[1].DataDir)); err != nil {
		t.Fatal(err)
	}
	empty := embedtest.StartAll(t, configs[:2]...)
	for range 10 {
		write(t, empty[0], "new")
	}

	survivor := startRefused(t, configs[2])
	nodetest.CloseNodes(t, empty...)
	for _, cfg := range configs[:2] {
		if err := startRefused(t, cfg).Close(); err != nil {
			t.Log(err) // it had no leader
		}
	}
	select {
	case <-survivor.Ready():
		t.Error("the survivor has joined the other cluster")
	default:
	}
	nodetest.CloseNodes(t, survivor)

	configs[2].Cluster.ForceNewCluster = true
	forced := embedtest.New(t, configs[2])
	testaid.Must(t, forced.Launch(t.Context()))
	defer forced.Close()
	forced.AwaitReady()
	testaid.AwaitLine(t, forced.Log, "never start the other nodes again")
	got, err := forced.Client().Get(testaid.Context(t), "", clientv3.WithPrefix())
	if err != nil || len(got.Kvs) != 1 || string(got.Kvs[0].Key) != "old" {
		t.Errorf("the survivor has %v, %v", got, err)
	}
}

// startRefused starts a node and waits until it reports a node with another history.
func startRefused(t *testing.T, cfg embed.Config) *embedtest.Node {
	t.Helper()
	s := embedtest.New(t, cfg)
	testaid.Must(t, s.Launch(t.Context()))
	t.Cleanup(func() { _ = s.Close() })
	for ctx := testaid.Context(t); ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
		for _, e := range s.Log.AllEntries() {
			if err, ok := e.Data[logrus.ErrorKey].(error); ok && strings.Contains(err.Error(), "Nodes that started empty") {
				return s
			}
		}
	}
	t.Fatalf("%s does not report the other cluster", cfg.Name)
	return nil
}

// TestReplacedNodeRestarts: a replaced node starts with the settings that its predecessor had.
func TestReplacedNodeRestarts(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	configs := embedtest.Configs(dir, 3)
	nodes := embedtest.StartAll(t, configs...)
	status, err := nodes[2].Client().Status(testaid.Context(t), configs[2].ListenClientURLs[0])
	if err != nil {
		t.Fatal(err)
	}
	nodetest.CloseNodes(t, nodes[2])
	write(t, nodes[0], "k")
	if _, err := nodes[0].Client().MemberRemove(testaid.Context(t), status.Header.MemberId); err != nil {
		t.Fatal(err)
	}
	if _, err := nodes[0].Client().MemberAdd(testaid.Context(t), []string{"unix://" + dir + "/p3"}); err != nil {
		t.Fatal(err)
	}
	if err := os.RemoveAll(configs[2].DataDir); err != nil {
		t.Fatal(err)
	}
	nodetest.CloseNodes(t, embedtest.StartAll(t, embedtest.Joining(dir, 3, 1, 2, 3))...)

	again := embedtest.StartAll(t, configs[2])[0]
	if got, err := again.Client().Get(testaid.Context(t), "k"); err != nil || got.Count != 1 {
		t.Errorf("%v, %v", got, err)
	}
	nodetest.CloseNodes(t, again, nodes[0], nodes[1])
}

// awaitProblem asks the servers for their status until it has a problem with the code.
func awaitProblem(t *testing.T, code string, servers ...*embedtest.Node) *health.Report {
	t.Helper()
	p := probe.Prober{Timeout: time.Minute}
	for _, s := range servers {
		p.Config.Endpoints = append(p.Config.Endpoints, s.Client().Endpoints()[0])
	}
	ctx, tick := testaid.Context(t), time.Tick(100*time.Millisecond)
	for {
		r, _ := p.Report(t.Context()) // the report includes the error
		if slices.ContainsFunc(r.Problems, func(p health.Problem) bool { return p.Code == code }) {
			return r
		}
		select {
		case <-tick:
		case <-ctx.Done():
			t.Fatalf("the status has no problem %q:\n%s", code, r.Text())
		}
	}
}

// TestStatusOfOtherHistory: the only node with the data must not look like one that lags.
func TestStatusOfOtherHistory(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	configs := embedtest.Configs(testaid.ShortDir(t), 3)
	nodes := embedtest.StartAll(t, configs...)
	write(t, nodes[0], "real")
	nodetest.CloseNodes(t, nodes...)
	for _, cfg := range configs[1:] {
		if err := os.RemoveAll(cfg.DataDir); err != nil {
			t.Fatal(err)
		}
	}
	nodes = embedtest.StartAll(t, configs[1:]...)
	embedtest.Start(t, configs[0])
	if text := awaitProblem(t, "other-history", nodes[0]).Text(); testaid.Says(t, text, "caught up") {
		t.Errorf("the status advises waiting:\n%s", text)
	}
}

// TestStatusOfForcedBesideOld: the old nodes cannot reach the forced one, and elect a leader.
func TestStatusOfForcedBesideOld(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	dir := testaid.ShortDir(t)
	configs := embedtest.Configs(dir, 3)
	nodetest.CloseNodes(t, embedtest.StartAll(t, configs...)...)
	moved := embedtest.Config(dir, 5, 5)
	moved.DataDir = configs[0].DataDir
	alone := embedtest.StartAll(t, forced(moved))[0]
	old := embedtest.StartAll(t, configs[1:]...)[0]
	awaitProblem(t, "other-cluster", alone, old)
	awaitProblem(t, "other-cluster", old, alone)
}

// TestStranger: a node of another cluster refuses what is sent to it, which is
// logged once, and not as if it were reached in between.
func TestStranger(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	cfg := embedtest.Config(dir, 1, 1, 2)
	hook := embedtest.Start(t, cfg).Log
	stranger := embedtest.Config(dir, 2, 1, 2)
	stranger.Cluster.InitialClusterToken = "another"
	embedtest.Start(t, stranger)
	refused := func(e *logrus.Entry) bool {
		err, _ := e.Data[logrus.ErrorKey].(error)
		return err != nil && strings.Contains(err.Error(), "the node at that address answers: this node belongs to cluster") &&
			strings.Contains(err.Error(), "keep every data directory")
	}
	testaid.Eventually(t, "the node is refused", func() bool { return slices.ContainsFunc(hook.AllEntries(), refused) })
	time.Sleep(3 * cfg.Cluster.ElectionTimeout) // it asks for votes again and again, and nothing signals that
	if testaid.HasLine(hook, "connected to the node again") {
		t.Errorf("the stranger counts as reached:\n%s", testaid.LogText(hook))
	}
}

// TestWipedFirstNode: the first node of a grown cluster starts empty, under its old IDs. It
// takes no writes from other nodes, and stops when it hears of one. With its data back, the
// cluster works again.
func TestWipedFirstNode(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	dir := testaid.ShortDir(t)
	first, second := embedtest.Config(dir, 1, 1), embedtest.Joining(dir, 2, 1, 2)
	nodes := embedtest.StartAll(t, first)
	if _, err := nodes[0].Client().MemberAdd(testaid.Context(t), []string{"unix://" + dir + "/p2"}); err != nil {
		t.Fatal(err)
	}
	nodes = append(nodes, embedtest.StartAll(t, second)...)
	write(t, nodes[1], "k")
	nodetest.CloseNodes(t, nodes...)
	if err := os.Rename(first.DataDir, dir+"/unmounted"); err != nil {
		t.Fatal(err)
	}

	guarded := first
	guarded.Cluster.InitialClusterState = embed.ClusterStateExisting
	refusedStart(t, guarded, "names no other node")

	empty := embedtest.New(t, first)
	testaid.Must(t, empty.Launch(t.Context()))
	defer empty.Close()
	empty.AwaitReady()
	conn, err := grpc.NewClient("unix://"+dir+"/p1", grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := pb.NewKVClient(conn).Put(testaid.Context(t), &pb.PutRequest{Key: []byte("lost")}); status.Code(err) != codes.Unavailable {
		t.Errorf("a write on the peer port: %v", err)
	}
	other := embedtest.Start(t, second)
	select {
	case <-empty.Done():
	case <-testaid.Context(t).Done():
		t.Fatal("the empty node keeps running")
	}
	if err := empty.Close(); !errors.Is(err, embed.ErrConfig) || !strings.Contains(err.Error(), "check --data-dir") {
		t.Errorf("the empty node stops with %v", err)
	}

	if err := errors.Join(os.RemoveAll(first.DataDir), os.Rename(dir+"/unmounted", first.DataDir)); err != nil {
		t.Fatal(err)
	}
	back := embedtest.StartAll(t, guarded)[0]
	other.AwaitReady()
	for _, n := range []*embedtest.Node{back, other} {
		if got, err := n.Client().Get(testaid.Context(t), "k"); err != nil || got.Count != 1 {
			t.Errorf("%v, %v", got, err)
		}
	}
	nodetest.CloseNodes(t, back, other)
}
