package raftlog_test

import (
	"slices"
	"sync/atomic"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/keelson-io/keelson/internal/cluster/liveness"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// TestLivenessKeepsSlowLeader: with the failure detector of tests, silence causes no election, and a stop does.
func TestLivenessKeepsSlowLeader(t *testing.T) {
	defer liveness.Enable()()
	net := newNetwork()
	net.election = 10 * net.heartbeat
	c := openCluster(t, net, t.TempDir(), 3)
	defer c.Close()
	for _, n := range c.nodes {
		_, err := n.Load(t.Context(), func(*eventlog.Record) error { return nil })
		testaid.Must(t, err)
	}
	var before raftlog.Status
	agree := func() bool {
		return !slices.ContainsFunc(c.nodes, func(n *raftlog.Log) bool {
			return n.Status().Leader != before.Leader || n.Status().Term != before.Term
		})
	}
	testaid.Eventually(t, "all nodes follow a leader that has committed an entry", func() bool {
		before = c.nodes[0].Status()
		_, err := c.nodes[0].Head(t.Context())
		return err == nil && before.Leader != 0 && agree()
	})

	var lost atomic.Int64
	net.mu.Lock()
	net.drop = func(*raftpb.Message) bool { return lost.Add(1) <= 100 } // the heartbeats of five election timeouts
	net.mu.Unlock()
	testaid.Eventually(t, "the silence ends", func() bool { return lost.Load() > 100 })
	if !agree() {
		t.Fatalf("before the silence: %+v; after it: %+v", before, c.nodes[0].Status())
	}

	testaid.Must(t, c.nodes[before.Leader-1].Close())
	testaid.Eventually(t, "another node leads", func() bool {
		return slices.ContainsFunc(c.nodes, func(n *raftlog.Log) bool { return n.Status().Leads && n.Status().Term > before.Term })
	})
}
