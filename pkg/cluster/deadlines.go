package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/keelson-io/keelson/internal/cluster/raftpeer"
	"github.com/keelson-io/keelson/internal/lessor/deadlines"
)

const deadlineService = "keelson.lease.v1.Deadlines"

func (n *Node) serveDeadlines(s grpc.ServiceRegistrar) {
	raftpeer.Serve(s, deadlineService,
		raftpeer.Method("Update", func(_ context.Context, u deadlines.Update) (struct{}, error) {
			return struct{}{}, n.deadlines.Update(u)
		}),
		raftpeer.Method("Ask", func(_ context.Context, have deadlines.Version) (deadlines.Answer, error) {
			return n.deadlines.Ask(have), nil
		}))
}

// Deadlines returns how the deadlines of leases pass from one leader to the next, for the lessor that the log's Lead runs.
func (n *Node) Deadlines() deadlines.Keeper { return deadlinePeers{n} }

// deadlinePeers implements deadlines.Keeper and deadlines.Cluster.
type deadlinePeers struct{ node *Node }

func (p deadlinePeers) Begin(ctx context.Context) deadlines.Term {
	return p.node.deadlines.Begin(ctx, p, p.node.lessorTerm.Load())
}

func (p deadlinePeers) Voters() deadlines.Voters {
	ms := p.node.newest().Members()
	v := deadlines.Voters{Others: make(map[uint64]time.Time), Witness: ms.Witness != nil}
	var ids []uint64
	for _, m := range votersOf(ms.Members) {
		ids = append(ids, m.ID)
		if m.ID != p.node.id.Node {
			v.Others[m.ID] = p.node.peers.HeardSince(m.ID)
		}
	}
	slices.Sort(ids)
	v.Config = fmt.Sprint(ids, len(ms.Removed), v.Witness)
	return v
}

func (p deadlinePeers) TermBefore(term uint64) uint64 { return p.node.newest().TermBefore(term) }

func (p deadlinePeers) HoldPin(ctx context.Context, term uint64, hold bool) bool {
	return p.node.newest().HoldPin(ctx, term, hold)
}

func (p deadlinePeers) Update(ctx context.Context, node uint64, u deadlines.Update) error {
	return p.call(ctx, node, "Update", u, nil)
}

func (p deadlinePeers) Ask(ctx context.Context, node uint64, have deadlines.Version) (a deadlines.Answer, err error) {
	err = p.call(ctx, node, "Ask", have, &a)
	return a, err
}

func (p deadlinePeers) call(ctx context.Context, node uint64, method string, request, response any) error {
	conn := p.node.peers.ControlConn(node)
	if conn == nil {
		return errors.New("the node is not a member")
	}
	err := raftpeer.Invoke(ctx, conn, "/"+deadlineService+"/"+method, request, response)
	if status.Code(err) == codes.Unimplemented {
		return deadlines.ErrUnsupported
	}
	return err
}
