package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/embedtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// TestCluster: every node takes every request, and shows at once what it has
// answered; watches and leases are everybody's.
func TestCluster(t *testing.T) {
	t.Parallel()
	nodes := embedtest.StartAll(t, embedtest.Configs(testaid.ShortDir(t), 3)...)
	leader, follower := embedtest.Leader(t, nodes...)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	watched := follower.Client().Watch(clientv3.WithRequireLeader(ctx), "k", clientv3.WithPrefix(), clientv3.WithPrevKV())
	var last int64
	for i := range 12 {
		n := nodes[i%3]
		put, err := n.Client().Put(ctx, "k", fmt.Sprint(i))
		if err != nil {
			t.Fatalf("Put %d: %v", i, err)
		}
		if put.Header.Revision <= last || put.Header.MemberId != n.ID || put.Header.RaftTerm < 2 {
			t.Fatalf("Put %d: header %v after revision %d", i, put.Header, last)
		}
		last = put.Header.Revision
		for j, reader := range nodes { // the one that wrote reads without a fence
			opts := []clientv3.OpOption{}
			if j == i%3 {
				opts = append(opts, clientv3.WithSerializable())
			}
			got, err := reader.Client().Get(ctx, "k", opts...)
			if err != nil || string(got.Kvs[0].Value) != fmt.Sprint(i) {
				t.Fatalf("Get %d through node %d: %v, %v", i, j, got, err)
			}
		}
	}
	for seen := 0; seen < 12; {
		resp := <-watched
		if resp.Err() != nil {
			t.Fatalf("watch: %v", resp.Err())
		}
		for _, e := range resp.Events {
			if string(e.Kv.Value) != fmt.Sprint(seen) || seen > 0 && string(e.PrevKv.GetValue()) != fmt.Sprint(seen-1) {
				t.Fatalf("event %d: %v", seen, e)
			}
			seen++
		}
	}
	txn, err := follower.Client().Txn(ctx).If(clientv3.Compare(clientv3.ModRevision("k"), "=", last)).Then(clientv3.OpPut("k", "txn")).Commit()
	if err != nil || !txn.Succeeded {
		t.Fatalf("Txn: %v, %v", txn, err)
	}
	lease, err := follower.Client().Grant(ctx, 100)
	if err != nil {
		t.Fatalf("Grant: %v", err)
	}
	if kept, err := follower.Client().KeepAliveOnce(ctx, lease.ID); err != nil || kept.TTL != 100 {
		t.Errorf("KeepAliveOnce through a follower: %v, %v", kept, err)
	}
	if left, err := follower.Client().TimeToLive(ctx, lease.ID); err != nil || left.TTL < 90 || left.GrantedTTL != 100 {
		t.Errorf("TimeToLive through a follower: %v, %v", left, err)
	}
	if _, err := follower.Client().KeepAliveOnce(ctx, 12345); !errors.Is(err, rpctypes.ErrLeaseNotFound) {
		t.Errorf("KeepAliveOnce of no lease: %v", err)
	}
	if _, err := follower.Client().MoveLeader(ctx, follower.ID); !errors.Is(err, rpctypes.ErrNotLeader) {
		t.Errorf("MoveLeader through a follower: %v", err)
	}
	if _, err := leader.Client().MoveLeader(ctx, follower.ID); err != nil {
		t.Fatalf("MoveLeader: %v", err)
	}
	if now, _ := embedtest.Leader(t, nodes...); now.ID != follower.ID {
		t.Errorf("%x leads after MoveLeader to %x", now.ID, follower.ID)
	}
	sameHash(ctx, t, nodes)
}

// TestPhysicalCompaction: a follower that is asked for one answers when it has deleted the
// records itself.
func TestPhysicalCompaction(t *testing.T) {
	t.Parallel()
	_, follower := embedtest.Leader(t, embedtest.StartAll(t, embedtest.Configs(testaid.ShortDir(t), 3)...)...)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	var last int64
	for i := range 3 {
		put, err := follower.Client().Put(ctx, "k", fmt.Sprint(i))
		if err != nil {
			t.Fatal(err)
		}
		last = put.Header.Revision
	}
	// While the log is scanned, nothing is deleted.
	scan, err := follower.Owner.Now().Log.Scan(ctx, func(eventlog.Position) (int64, error) { return 1, nil })
	if err != nil {
		t.Fatal(err)
	}
	defer scan.Close()
	done := make(chan error, 1)
	go func() {
		_, err := follower.Client().Compact(ctx, last, clientv3.WithCompactPhysical())
		done <- err
	}()
	select {
	case err := <-done:
		t.Fatalf("answered with %v while the node still has the records", err)
	case <-time.After(300 * time.Millisecond):
	}
	if err := scan.Close(); err != nil {
		t.Fatal(err)
	}
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// TestClusterWithoutLeader: writes wait for the next leader, and what a lease
// or a watch needs continues with it; the old one comes back and catches up.
func TestClusterWithoutLeader(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	nodes := embedtest.StartAll(t, embedtest.Configs(testaid.ShortDir(t), 3)...)
	leader, follower := embedtest.Leader(t, nodes...)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	lease, err := leader.Client().Grant(ctx, 4) // outlives the put on a busy machine
	if err != nil {
		t.Fatalf("Grant: %v", err)
	}
	put, err := leader.Client().Put(ctx, "k", "leased", clientv3.WithLease(lease.ID))
	if err != nil {
		t.Fatalf("Put: %v", err)
	}
	watched := follower.Client().Watch(ctx, "k", clientv3.WithRev(put.Header.Revision+1))
	if err := leader.Close(); err != nil {
		t.Fatalf("Close: %v", err)
	}
	if _, err := follower.Client().Put(ctx, "other", "1"); err != nil {
		t.Fatalf("Put without the old leader: %v", err)
	}
	if resp := <-watched; len(resp.Events) != 1 || resp.Events[0].Type != clientv3.EventTypeDelete {
		t.Fatalf("the lease is not revoked by the next leader: %v", resp)
	}
	for i := range nodes {
		if nodes[i] == leader {
			nodes[i] = embedtest.Start(t, leader.Config)
			got, err := nodes[i].Client().Get(ctx, "other")
			if err != nil || len(got.Kvs) != 1 {
				t.Errorf("the old leader has not caught up: %v, %v", got, err)
			}
		}
	}
	sameHash(ctx, t, nodes)
}

// TestClusterFailedNode: on a node whose log has failed nobody waits for what
// the leader has done.
func TestClusterFailedNode(t *testing.T) {
	t.Parallel()
	three := embedtest.StartAll(t, embedtest.Configs(testaid.ShortDir(t), 3)...)
	_, follower := embedtest.Leader(t, three...)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	reached := make(chan error, 1)
	go func() { reached <- follower.Member.Reach(ctx, 1<<40) }()
	follower.Owner.Now().Log.(interface{ Interrupt() }).Interrupt()
	if err := <-reached; err == nil || ctx.Err() != nil {
		t.Errorf("Reach on a node whose log has failed: %v", err)
	}
	<-follower.Done()
}

// TestClusterStopsWithoutMajority: a write that waits for nodes that do not
// come does not make the stop a failure.
func TestClusterStopsWithoutMajority(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	nodes := embedtest.StartAll(t, embedtest.Configs(testaid.ShortDir(t), 3)...)
	leader, _ := embedtest.Leader(t, nodes...)
	var stops errgroup.Group
	for _, n := range nodes {
		if n != leader {
			stops.Go(n.Close)
		}
	}
	if err := stops.Wait(); err != nil {
		t.Fatalf("Close: %v", err)
	}
	outcome := make(chan error, 1)
	go func() {
		_, err := leader.Client().Put(t.Context(), "k", "v")
		outcome <- err
	}()
	testaid.Eventually(t, "the write is in flight, or refused", func() bool {
		return len(outcome) > 0 || nodeMetrics(t, leader)["etcd_server_proposals_pending"] > 0
	})
	if err := leader.Close(); err != nil {
		t.Errorf("Close: %v", err)
	}
	if err := <-outcome; err == nil {
		t.Error("a write that no other node has was acknowledged")
	}
}
