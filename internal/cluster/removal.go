package cluster

import (
	"context"
	"fmt"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/keelson-io/keelson/internal/cluster/raftpeer"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

const (
	removalService = "keelson.removal.v1.Removal"

	// removalTimeout leaves time to refuse within the 5 s that etcdctl waits.
	removalTimeout = 3 * time.Second
)

// serveRemoval tells a leader whether this node, as its successor, would remove it.
func (n *Node) serveRemoval(s grpc.ServiceRegistrar) {
	check := func(_ context.Context, id uint64) (struct{}, error) { return struct{}{}, n.checkRemove(id) }
	raftpeer.Serve(s, removalService, raftpeer.Method("Check", check))
}

// checkSuccessors refuses the leader's own removal unless a majority of the other voters would accept
// it. They decide only after the handover, which cuts off a node that reaches only the present leader.
func (n *Node) checkSuccessors(ctx context.Context) error {
	voters := n.voters()
	others := len(voters) - 1
	if others < 1 {
		return nil // the removal itself refuses this
	}
	var asking sync.WaitGroup
	defer asking.Wait()
	ctx, cancel := context.WithTimeout(ctx, removalTimeout)
	defer cancel()
	answers := make(chan bool, len(voters))
	for _, m := range voters {
		if m.ID != n.id.Node {
			asking.Go(func() { answers <- n.acceptsRemoval(ctx, m.ID) })
		}
	}
	missing := majority(others)
	for range others {
		if <-answers {
			missing--
		}
		if missing == 0 {
			return nil
		}
	}
	return fmt.Errorf("%w: too few of the other nodes answer and are connected to each other", raftlog.ErrUnhealthy)
}

func (n *Node) acceptsRemoval(ctx context.Context, peer uint64) bool {
	conn := n.peers.Conn(peer)
	if conn == nil {
		return false
	}
	err := raftpeer.Invoke(ctx, conn, "/"+removalService+"/Check", n.id.Node, nil)
	if status.Code(err) == codes.Unimplemented {
		n.log.Warnf("member %x is an older keelson and must be upgraded: it cannot confirm the leader's removal", peer)
	}
	return err == nil
}
