package cluster

import (
	"context"
	"fmt"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/keelson-io/keelson/internal/driver"
)

// strangerOptions protect a cluster from its first node after that node has lost its data.
// If its settings name only itself, it has nobody to ask, and begins again under its old IDs.
// The other nodes would pass writes to it and acknowledge them, and Raft could take its
// entries for theirs. So a node that has never had other members serves no node, and fails
// when one of them takes it for a member.
func (n *Node) strangerOptions(failed func(error)) []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.ChainUnaryInterceptor(func(ctx context.Context, req any, call *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
			if err := n.refuseStranger(ctx, call.FullMethod, failed); err != nil {
				return nil, err
			}
			return handler(ctx, req)
		}),
		grpc.ChainStreamInterceptor(func(srv any, s grpc.ServerStream, call *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
			if err := n.refuseStranger(s.Context(), call.FullMethod, failed); err != nil {
				return err
			}
			return handler(srv, s)
		}),
	}
}

func (n *Node) refuseStranger(ctx context.Context, method string, failed func(error)) error {
	if !n.alwaysAlone() {
		return nil
	}
	from, known := n.peers.Caller(ctx)
	if !known && strings.HasPrefix(method, raftService) {
		return nil // the handler refuses it, and says why
	}
	// A node that is replaying its log may not have reached the other members yet.
	waiting, cancel := context.WithTimeout(ctx, n.set.ElectionTimeout)
	defer cancel()
	_, err := n.newest().Head(waiting)
	if !n.alwaysAlone() {
		return nil
	}
	if err == nil && known {
		failed(fmt.Errorf(`%w: node %x takes this node for a member of its cluster, but this data directory has never had other members, so it is new or an old copy: check --data-dir, and that its disk is mounted. If the data is lost, see "A damaged node" in docs/cluster.md. To begin a new cluster here on purpose, stop the old nodes first`,
			driver.ErrConfig, from))
	}
	return status.Error(codes.Unavailable, "this node has no other members: it may have lost its data")
}

// alwaysAlone reports whether this node is the only member that its cluster has ever had.
func (n *Node) alwaysAlone() bool {
	ms := n.newest().Members()
	return len(ms.Members) == 1 && ms.Members[0].ID == n.id.Node && len(ms.Removed) == 0
}
