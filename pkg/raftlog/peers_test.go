package raftlog_test

import (
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sirupsen/logrus"
	"github.com/sirupsen/logrus/hooks/test"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc"

	"github.com/keelson-io/keelson/internal/cluster/raftpeer"
	"github.com/keelson-io/keelson/internal/cluster/roster"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// remote is a node that others reach through gRPC.
type remote struct {
	log    *raftlog.Log
	peers  *raftlog.Peers
	server *grpc.Server
	hook   *test.Hook
	trips  chan uint64 // to which nodes the way was measured
}

// startRemote starts node id of three in dir, which serves on a unix socket.
func startRemote(t *testing.T, dir string, cluster, id uint64) *remote {
	t.Helper()
	return startPatient(t, dir, cluster, id, patient)
}

// startPatient starts a node with an election timeout.
func startPatient(t *testing.T, dir string, cluster, id uint64, election time.Duration) *remote {
	t.Helper()
	logger, hook := test.NewNullLogger()
	r := &remote{hook: hook, server: grpc.NewServer(append(raftpeer.ServerOptions(), grpc.WaitForHandlers(true))...), trips: make(chan uint64, 100)}
	r.peers = raftlog.NewPeers(raftpeer.Options{
		Cluster: cluster, ID: id, Logger: logrus.NewEntry(logger),
		OnRoundTrip: func(id uint64, took time.Duration) {
			if took > 0 {
				select {
				case r.trips <- id:
				default: // a slow run fills the channel, and Close waits for this call
				}
			}
		},
	})
	log, err := raftlog.Open(t.Context(), raftlog.Options{
		Dir: filepath.Join(dir, fmt.Sprint("node", id)), Cluster: cluster, ID: id, Members: membersOf(3),
		Transport: r.peers, HeartbeatInterval: 20 * time.Millisecond, ElectionTimeout: election,
		Logger: logrus.NewEntry(logger),
	})
	if err != nil {
		t.Fatalf("Open: %v", err)
	}
	r.log = log
	r.peers.Serve(r.server, log)
	listener, err := net.Listen("unix", filepath.Join(dir, fmt.Sprint(id)))
	if err != nil {
		t.Fatal(err)
	}
	go func() { _ = r.server.Serve(listener) }() // ends with the server
	for other := uint64(1); other <= 3; other++ {
		if other == id {
			continue
		}
		if err := r.peers.Set(other, "unix:"+filepath.Join(dir, fmt.Sprint(other))); err != nil {
			t.Fatalf("Set: %v", err)
		}
	}
	if _, err := log.Load(t.Context(), func(*eventlog.Record) error { return nil }); err != nil {
		t.Fatalf("Load: %v", err)
	}
	return r
}

func (r *remote) stop(t *testing.T) {
	t.Helper()
	r.server.Stop()
	if err := r.peers.Close(); err != nil {
		t.Errorf("Close of the peers: %v", err)
	}
	if err := r.log.Close(); err != nil {
		t.Errorf("Close: %v", err)
	}
}

// headOf asks for the head of a node that has just started, again if there is
// no leader yet: with little time to compute, elections take theirs.
func headOf(t *testing.T, log *raftlog.Log) (head eventlog.Position, err error) {
	t.Helper()
	for deadline := time.Now().Add(forever); time.Now().Before(deadline); {
		if head, err = log.Head(t.Context()); err == nil {
			break
		}
	}
	return head, err
}

// TestPeers: three nodes over gRPC go on without one, and bring it up to date
// when it is back, with entries larger than gRPC's usual limit.
func TestPeers(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	dir := t.TempDir()
	var all []*remote
	var logs []*raftlog.Log
	for id := uint64(1); id <= 3; id++ {
		all = append(all, startRemote(t, dir, 7, id))
		logs = append(logs, all[id-1].log)
	}
	defer func() {
		for _, r := range all {
			r.stop(t)
		}
	}()
	leader := logs[0]
	elect(t, leader, logs...)
	head := appendTo(t, leader, eventlog.Head{}, "first")

	down := leader.Status().ID%3 + 1
	all[down-1].stop(t)
	large := batchOn(head, "large")
	large.Records[0].Value = []byte(strings.Repeat("x", 6<<20))
	if err := leader.Append(t.Context(), large); err != nil {
		t.Fatalf("Append without node %d: %v", down, err)
	}
	head = after(large)
	up := 6 - leader.Status().ID - down
	testaid.Eventually(t, "the traffic is counted", func() bool {
		sent, received := all[leader.Status().ID-1].peers.Traffic(), all[up-1].peers.Traffic()[leader.Status().ID]
		if sent[down].Sent > 6<<20 {
			t.Fatalf("the leader has sent %+v", sent)
		}
		return sent[up].Sent >= 6<<20 && received.Received >= 6<<20 && received.Sent > 0 && sent[down].Failures > 0
	})
	if committed := leader.Status().Committed; committed == 0 || committed < leader.Status().Applied {
		t.Errorf("status %+v", leader.Status())
	}
	for trip := range all[leader.Status().ID-1].trips {
		if trip == up {
			break
		}
	}
	for i := range 20 {
		head = appendTo(t, leader, head, fmt.Sprint("key", i))
	}

	all[down-1] = startRemote(t, dir, 7, down)
	back := all[down-1].log
	if at, err := headOf(t, back); err != nil || at != head.Position {
		t.Fatalf("Head of the node that is back: %d, %v, want %d", at, err, head.Position)
	}
	sameBatches(t, leader, back)

	all[down-1].stop(t)
	head = forgotten(t, leader, head)
	all[down-1] = startRemote(t, dir, 7, down)
	select {
	case <-all[down-1].log.Failed():
	case <-time.After(forever):
		t.Fatalf("no snapshot within %v", forever)
	}
	all[down-1].stop(t)
	all[down-1] = startRemote(t, dir, 7, down)
	if at, err := headOf(t, all[down-1].log); err != nil || at != head.Position {
		t.Fatalf("Head after a snapshot: %d, %v, want %d", at, err, head.Position)
	}
	sameBatches(t, leader, all[down-1].log)
}

// TestWrongCluster: a node of another cluster gets an answer that says so.
func TestWrongCluster(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	first, second := startRemote(t, dir, 7, 1), startRemote(t, dir, 8, 2)
	defer first.stop(t)
	defer second.stop(t)
	testaid.Eventually(t, "the refusal", func() bool {
		for _, e := range second.hook.AllEntries() {
			if err, _ := e.Data["error"].(error); err != nil && strings.Contains(err.Error(), "belongs to cluster 7, not to 8") {
				return true
			}
		}
		return false
	})
}

// TestAddresses: a node is reached at any of its addresses, and again at another
// one when that is gone.
func TestAddresses(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	var servers []*grpc.Server
	served := make(chan int, 100)
	for i := range 2 {
		listener, err := net.Listen("unix", filepath.Join(dir, fmt.Sprint(i)))
		if err != nil {
			t.Fatal(err)
		}
		s := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, s grpc.ServerStream) error {
			for {
				if err := s.RecvMsg(new(raftpb.Message)); err != nil {
					return err
				}
				served <- i
			}
		}))
		go func() { _ = s.Serve(listener) }() // ends with the server
		servers = append(servers, s)
		defer s.Stop()
	}
	logger, _ := test.NewNullLogger()
	peers := raftlog.NewPeers(raftpeer.Options{Cluster: 7, ID: 1, Logger: logrus.NewEntry(logger)})
	defer peers.Close()
	if err := peers.Set(2, "127.0.0.1:1", "unix:"+filepath.Join(dir, "0"), "unix:"+filepath.Join(dir, "1")); err != nil {
		t.Fatal(err)
	}
	for _, want := range []int{0, 1} {
		testaid.Eventually(t, fmt.Sprint("a message at address ", want), func() bool {
			peers.Send([]*raftpb.Message{{Type: raftpb.MsgHeartbeat.Enum(), From: new(uint64(1)), To: new(uint64(2))}})
			select {
			case at := <-served:
				return at == want
			default:
				return false
			}
		})
		servers[want].Stop()
	}
}

// TestConnectionIsLogged: each time that a node is lost and found is logged, also while
// there is nothing to send to it, as between two followers.
func TestConnectionIsLogged(t *testing.T) {
	t.Parallel()
	logger, hook := test.NewNullLogger()
	peers := raftlog.NewPeers(raftpeer.Options{Cluster: 7, ID: 9, Logger: logrus.NewEntry(logger)})
	defer peers.Close()
	dir := t.TempDir()
	if err := peers.Set(2, "unix:"+filepath.Join(dir, "2")); err != nil {
		t.Fatal(err)
	}
	said := func() (messages []string) { // a loss may have two reasons, one after the other
		for _, e := range hook.AllEntries() {
			if err, _ := e.Data[logrus.ErrorKey].(error); err != nil && strings.Contains(err.Error(), "rpc error") {
				t.Errorf("%s: %v", e.Message, err)
			}
			messages = append(messages, e.Message)
		}
		return slices.Compact(messages)
	}
	var want []string
	next := func(message string) {
		want = append(want, message)
		testaid.Eventually(t, message, func() bool { return len(said()) >= len(want) })
	}
	for range 2 {
		next("cannot connect to the node; trying again")
		node := startRemote(t, dir, 7, 2)
		next("connected to the node again")
		node.stop(t)
	}
	next("cannot connect to the node; trying again")
	if got := said(); !slices.Equal(got, want) {
		t.Errorf("logged: %q, want %q", got, want)
	}
}

// TestLeaderEnds: a leader whose process ends is replaced at once, and not
// after an election timeout; one that is only said to have ended leads on.
func TestLeaderEnds(t *testing.T) {
	t.Parallel()
	const election = 10 * time.Minute
	dir := t.TempDir()
	var all []*remote
	var logs []*raftlog.Log
	for id := uint64(1); id <= 3; id++ {
		all = append(all, startPatient(t, dir, 7, id, election))
		logs = append(logs, all[id-1].log)
	}
	leader := logs[1]
	elect(t, leader, logs...)
	head := appendTo(t, leader, eventlog.Head{}, "before")

	term := leader.Status().Term
	logs[0].LeaderGone(leader.Status().ID)
	testaid.Eventually(t, "node 1 hears from the leader again", func() bool { return logs[0].Status().Leader == leader.Status().ID })
	if head = appendTo(t, leader, head, "still"); leader.Status().Term != term {
		t.Errorf("term %d after %d: a node that was wrong about the leader has disturbed it", leader.Status().Term, term)
	}

	all[1].stop(t)
	next := leaderOf(t, logs[0], logs[2])
	if at, err := next.Head(t.Context()); err != nil || at != head.Position {
		t.Errorf("Head: %d, %v, want %d", at, err, head.Position)
	}
	appendTo(t, next, head, "after")
	all[0].stop(t)
	all[2].stop(t)
}

// TestSilentNodeLearnsOfRemoval: a node that misses the entry of its removal stops, although it
// sends nothing that could be refused. A learner never campaigns, so it would run forever.
func TestSilentNodeLearnsOfRemoval(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	var nodes []*remote
	for id := uint64(1); id <= 3; id++ {
		r := startPatient(t, dir, 7, id, time.Hour)
		defer r.stop(t)
		r.log.StartQuietly()
		nodes = append(nodes, r)
	}
	leader, removed := nodes[0], nodes[2]
	elect(t, leader.log, nodes[0].log, nodes[1].log, nodes[2].log)
	for _, r := range nodes {
		_, err := headOf(t, r.log)
		testaid.Must(t, err)
	}
	leader.peers.Remove(3) // from now on, no entry reaches it
	testaid.Eventually(t, "the leader's streams have ended", func() bool { return removed.peers.HeardSince(1).IsZero() })
	testaid.Must(t, leader.log.RemoveMember(t.Context(), 3, roster.Roster{}))
	testaid.Eventually(t, "the node stops", func() bool { return errors.Is(removed.log.Err(), eventlog.ErrRemoved) })
}
