package embed

import (
	"context"
	"fmt"
	"testing"
	"time"
)

// TestFollowerMissedItsLeader: a node that was down while a member was added catches up
// although that member leads.
func TestFollowerMissedItsLeader(t *testing.T) {
	t.Parallel()
	dir := shortDir(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	nodes := startNodes(t, dir)
	leaderAmong(t, nodes)
	awaitNames(ctx, t, nodes[0], 3)
	if err := nodes[2].Close(); err != nil {
		t.Fatalf("Close: %v", err)
	}
	leader, _ := leaderAmong(t, nodes[:2])
	added, err := leader.client.MemberAddAsLearner(ctx, []string{fmt.Sprintf("unix://%s/p4", dir)})
	if err != nil {
		t.Fatalf("MemberAdd: %v", err)
	}
	nodes[2] = startNode(t, nodeConfig(dir, 4, ClusterStateExisting, 1, 2, 3, 4))
	awaitNames(ctx, t, leader, 4)
	for !raftOf(nodes[2].Server).Status().Leads {
		leader, _ = leaderAmong(t, nodes)
		_, promoted := leader.client.MemberPromote(ctx, added.Member.ID) // refused until it has caught up
		if _, moved := leader.client.MoveLeader(ctx, added.Member.ID); ctx.Err() != nil {
			t.Fatalf("MemberPromote: %v; MoveLeader: %v", promoted, moved)
		}
	}

	back := startNode(t, nodeConfig(dir, 3, ClusterStateNew, 1, 2, 3))
	select {
	case <-back.Ready():
	case <-ctx.Done():
		t.Fatalf("the node does not catch up: %+v", raftOf(back.Server).Status())
	}
	awaitNames(ctx, t, back, 4)
}
