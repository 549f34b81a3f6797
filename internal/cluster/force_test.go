package cluster_test

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/certtest"
	"github.com/keelson-io/keelson/internal/testaid/embedtest"
	"github.com/keelson-io/keelson/internal/testaid/etcdtest"
	"github.com/keelson-io/keelson/internal/testaid/nodetest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// TestForceRefused: one other node of three is a majority with the forced one. A supervisor
// that retries while all are down must not succeed either.
func TestForceRefused(t *testing.T) {
	t.Parallel()
	configs := embedtest.Configs(testaid.ShortDir(t), 3)
	nodes := embedtest.StartAll(t, configs...)
	nodetest.CloseNodes(t, nodes[0])
	write(t, nodes[1], "acknowledged")
	nodetest.CloseNodes(t, nodes[2])
	refusedStart(t, forced(configs[0]), "has a majority without forcing (running: n2 at")
	nodetest.CloseNodes(t, nodes[1])
	nodes = embedtest.StartAll(t, forced(configs[0]), configs[1], configs[2])
	hasAll(t, nodes[0], 3, "acknowledged")

	// A start without the flag, as advised, makes it usable again.
	nodetest.CloseNodes(t, nodes[0])
	nodes[0] = embedtest.StartAll(t, configs[0])[0]
	nodetest.CloseNodes(t, nodes...)
	hasAll(t, embedtest.StartAll(t, forced(configs[0]))[0], 1, "acknowledged")
}

// TestForceLeftOn goes through two disasters and a power cut with the flag set all along.
func TestForceLeftOn(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	dir := testaid.ShortDir(t)
	configs := embedtest.Configs(dir, 3)
	nodes := embedtest.StartAll(t, configs...)
	write(t, nodes[0], "first")
	nodetest.CloseNodes(t, nodes...)
	survivor := embedtest.StartAll(t, forced(configs[0]))[0]
	hasAll(t, survivor, 1, "first")

	// The old nodes cannot be forced as well; they stop, and keep their data.
	refusedStart(t, forced(configs[1]), "running: n1 at")
	if back := embedtest.Start(t, configs[2]); !errors.Is(back.Wait(), eventlog.ErrRemoved) {
		t.Errorf("an old node ends with %v", back.Err())
	}

	if _, err := survivor.Client().MemberAdd(testaid.Context(t), []string{"unix://" + dir + "/p4"}); err != nil {
		t.Fatal(err)
	}
	joining := embedtest.Joining(dir, 4, 1, 4)
	refusedStart(t, forced(joining), "for a new node, remove the flag")
	joined := embedtest.StartAll(t, joining)[0]
	write(t, joined, "second")
	nodetest.CloseNodes(t, joined, survivor)

	s := embedtest.Start(t, forced(configs[0]))
	joined = embedtest.StartAll(t, joining)[0]
	hasAll(t, joined, 2, "first", "second")
	nodetest.CloseNodes(t, joined, s)

	advice := regexp.MustCompile(`delete (\S+),`).FindStringSubmatch(testaid.AwaitLine(t, s.Log, "--force-new-cluster is ignored"))
	if err := os.Remove(advice[1]); err != nil {
		t.Fatal(err)
	}
	survivor = embedtest.StartAll(t, forced(configs[0]))[0]
	hasAll(t, survivor, 1, "first", "second")
	nodetest.CloseNodes(t, survivor)
	hasAll(t, embedtest.StartAll(t, forced(configs[2]))[0], 1) // its data is still usable
}

// TestForceBesideStartingNode: a node that listens and does not answer yet may be forced too.
func TestForceBesideStartingNode(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	dir := testaid.ShortDir(t)
	configs := embedtest.Configs(dir, 3)
	nodetest.CloseNodes(t, embedtest.StartAll(t, configs...)...)
	starting, err := net.Listen("unix", filepath.Join(dir, "p2"))
	if err != nil {
		t.Fatal(err)
	}
	go func() { // it refuses the flag itself, and exits
		if conn, err := starting.Accept(); err == nil {
			_ = starting.Close()
			_ = conn.Close()
		}
	}()
	refusal := refusedStart(t, forced(configs[0]), "Use the flag on one node only")
	if err := os.Remove(regexp.MustCompile(`delete (\S+),`).FindStringSubmatch(refusal)[1]); err != nil {
		t.Fatal(err)
	}
	hasAll(t, embedtest.StartAll(t, forced(configs[0]))[0], 1)
}

// TestForceBesideEarlierNode: a node that was forced a moment earlier sees this one, refuses
// and exits while this one still listens for callers. This one must not be the last one left.
func TestForceBesideEarlierNode(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	dir := testaid.ShortDir(t)
	configs := embedtest.Configs(dir, 3)
	nodetest.CloseNodes(t, embedtest.StartAll(t, configs...)...)
	earlier, err := net.Listen("unix", filepath.Join(dir, "p2"))
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var asking sync.WaitGroup
	defer asking.Wait()
	defer cancel()
	asking.Go(func() {
		defer func() { _ = earlier.Close() }()
		conn, err := grpc.NewClient("unix:"+filepath.Join(dir, "p1"), grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithConnectParams(grpc.ConnectParams{Backoff: backoff.Config{BaseDelay: 20 * time.Millisecond, MaxDelay: 20 * time.Millisecond}, MinConnectTimeout: time.Minute}))
		if err != nil {
			t.Error(err)
			return
		}
		_ = conn.Invoke(ctx, "/any/call", &emptypb.Empty{}, &emptypb.Empty{}, grpc.WaitForReady(true)) // any answer will do
		_ = conn.Close()
	})
	refusedStart(t, forced(configs[0]), "Use the flag on one node only")
}

// TestForceWithBadCertificate: members that refuse the handshake are not down.
func TestForceWithBadCertificate(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	dir, ca := testaid.ShortDir(t), certtest.New(t)
	configs := embedtest.Configs(dir, 3)
	for i := range configs {
		configs[i] = embedtest.WithPeerTLS(t, configs[i], ca, dir)
	}
	nodes := embedtest.StartAll(t, configs...)
	nodetest.CloseNodes(t, nodes[2])
	write(t, nodes[0], "acknowledged")
	ca.IssueAs(t, dir, "n3", func(c *x509.Certificate) {
		c.DNSNames, c.NotBefore, c.NotAfter = []string{"localhost"}, time.Now().Add(-2*time.Hour), time.Now().Add(-time.Hour)
	})
	if refusal := refusedStart(t, forced(configs[2]), "TLS fails"); !strings.Contains(refusal, "expired") {
		t.Errorf("the refusal does not name the TLS error: %s", refusal)
	}
	ca.IssueAs(t, dir, "n3", func(c *x509.Certificate) { c.DNSNames = []string{"localhost"} })
	hasAll(t, embedtest.StartAll(t, configs[2])[0], 3, "acknowledged")
}

// TestForceRejectedNode: members that deny access are running, and the flag is disarmed.
func TestForceRejectedNode(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	dir, ca := testaid.ShortDir(t), certtest.New(t)
	first := embedtest.WithPeerTLS(t, embedtest.Config(dir, 1, 1, 2), ca, dir)
	second := embedtest.WithPeerTLS(t, embedtest.Config(dir, 2, 1, 2), ca, dir)
	first.BcryptCost, second.BcryptCost = 4, 4
	nodes := embedtest.StartAll(t, first, second)
	etcdtest.EnableUsers(t, nodes[0].Client())
	nodetest.CloseNodes(t, nodes...)
	alone := embedtest.StartAll(t, forced(first))[0]
	// All unix sockets have one host name, so this stands for a host that left the cluster.
	ca.IssueAs(t, dir, "n2", func(c *x509.Certificate) { c.DNSNames = []string{"gone"} })
	refusedStart(t, forced(second), "the cluster is running and rejects this node")
	nodetest.CloseNodes(t, alone)
	retried := embedtest.Start(t, forced(second))
	testaid.AwaitLine(t, retried.Log, "--force-new-cluster is ignored")
	nodetest.CloseNodes(t, retried)

	root := etcdtest.Connect(t, clientv3.Config{Endpoints: embedtest.StartAll(t, first)[0].Endpoints(), Username: "root", Password: "pw"})
	if _, err := root.MemberAdd(testaid.Context(t), []string{"unixs://" + dir + "/p2"}); err != nil {
		t.Fatal(err)
	}
	second = embedtest.WithPeerTLS(t, embedtest.Joining(dir, 2, 1, 2), ca, dir)
	second.DataDir += "-empty"
	embedtest.StartAll(t, second)
}

// TestForcedTooEarly: a node with more writes comes back after another was forced. check shows
// which of them to continue from. An old node serves old data until it is stopped and replaced.
func TestForcedTooEarly(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	dir := testaid.ShortDir(t)
	configs := embedtest.Configs(dir, 3)
	nodes := embedtest.StartAll(t, configs...)
	nodetest.CloseNodes(t, nodes[2])
	write(t, nodes[0], "acked")
	nodetest.CloseNodes(t, nodes[:2]...)
	lagging, err := raftlog.Inspect(configs[2].DataDir)
	testaid.Must(t, err)
	for range 2 { // forcing again keeps the numbers
		nodetest.CloseNodes(t, embedtest.StartAll(t, forced(configs[2]))...)
		testaid.Must(t, os.Remove(filepath.Join(configs[2].DataDir, "raft", "force-new-cluster.used")))
		want := fmt.Sprintf("forced at entry %d of term %d", lagging.Last, lagging.LastTerm)
		if got := notes(t, configs[2].DataDir); !strings.Contains(got, want) {
			t.Fatalf("check notes %q, want %q", got, want)
		}
	}
	back, err := raftlog.Inspect(configs[0].DataDir)
	testaid.Must(t, err)
	if back.Forced || slices.Compare([]uint64{back.LastTerm, back.Last}, []uint64{lagging.LastTerm, lagging.Last}) <= 0 {
		t.Fatalf("the comparison does not choose the node with the write: %+v against %+v", back, lagging)
	}
	survivor := embedtest.StartAll(t, forced(configs[0]))[0]
	write(t, survivor, "new")
	nodetest.CloseNodes(t, survivor)

	old := embedtest.Start(t, configs[1]) // it cannot reach the forced node
	if got, err := old.Client().Get(testaid.Context(t), "new", clientv3.WithSerializable()); err != nil || got.Count != 0 {
		t.Fatalf("the old node answers %v, %v", got, err)
	}
	nodetest.CloseNodes(t, old)
	testaid.Must(t, os.Rename(configs[1].DataDir, dir+"/old"))
	survivor = embedtest.StartAll(t, configs[0])[0]
	_, err = survivor.Client().MemberAdd(testaid.Context(t), []string{"unix://" + dir + "/p2"})
	testaid.Must(t, err)
	joined := embedtest.StartAll(t, embedtest.Joining(dir, 2, 1, 2))[0]
	hasAll(t, joined, 2, "acked", "new")
	nodetest.CloseNodes(t, joined, survivor)
}

// TestRemovedByForce: a node with the only copy of a write meets the forced node, and is removed.
// check says how to find that out, and its directory still has the write.
func TestRemovedByForce(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	configs := embedtest.Configs(testaid.ShortDir(t), 3)
	nodes := embedtest.StartAll(t, configs...)
	nodetest.CloseNodes(t, nodes[2])
	write(t, nodes[0], "acked")
	nodetest.CloseNodes(t, nodes[:2]...)
	survivor := embedtest.StartAll(t, forced(configs[2]))[0]
	lost := embedtest.Start(t, configs[0])
	testaid.Eventually(t, "the lost node is removed", func() bool { return layout.Inspect(configs[0].DataDir).Removed })
	_ = lost.Close() // reports the removal
	nodetest.CloseNodes(t, survivor)

	if got := notes(t, configs[0].DataDir); !strings.Contains(got, "may also have the only copy") {
		t.Errorf("check notes %q", got)
	}
	removed, err := raftlog.Inspect(configs[0].DataDir)
	testaid.Must(t, err)
	kept, err := raftlog.Inspect(configs[2].DataDir)
	testaid.Must(t, err)
	if slices.Compare([]uint64{removed.LastTerm, removed.Last}, []uint64{kept.ForcedTerm, kept.ForcedEntry}) <= 0 {
		t.Fatalf("the comparison does not show the newer write: %+v against %+v", removed, kept)
	}
	rescued := embedtest.StartAll(t, forced(configs[0]))[0]
	hasAll(t, rescued, 1, "acked")
	nodetest.CloseNodes(t, rescued)
}

// TestForceStopsUnknownLearner: a learner sends no messages, and this one joined while the
// forced node was down.
func TestForceStopsUnknownLearner(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	dir := testaid.ShortDir(t)
	configs := embedtest.Configs(dir, 3)
	nodes := embedtest.StartAll(t, configs...)
	nodetest.CloseNodes(t, nodes[0])
	write(t, nodes[1], "lost")
	testaid.Eventually(t, "the learner to be added", func() bool {
		_, err := nodes[1].Client().MemberAddAsLearner(testaid.Context(t), []string{"unix://" + dir + "/p4"})
		return err == nil || errors.Is(err, rpctypes.ErrPeerURLExist)
	})
	learner := embedtest.Joining(dir, 4, 1, 2, 3, 4)
	nodetest.CloseNodes(t, embedtest.StartAll(t, learner)[0], nodes[1], nodes[2])

	survivor := embedtest.StartAll(t, forced(configs[0]))[0]
	write(t, survivor, "acknowledged")
	old := embedtest.Start(t, learner)
	select {
	case <-old.Done():
	case <-testaid.Context(t).Done():
		t.Fatal("the learner keeps running")
	}
	if err := old.Wait(); !errors.Is(err, eventlog.ErrRemoved) {
		t.Errorf("the learner ends with %v", err)
	}
	hasAll(t, survivor, 1, "acknowledged")
	refusedStart(t, forced(configs[1]), "keep this data directory: if another node was forced, it may hold the only copy of acknowledged writes")
}
