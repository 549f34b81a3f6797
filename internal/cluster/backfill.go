package cluster

import (
	"context"

	"google.golang.org/grpc"

	"github.com/keelson-io/keelson/internal/cluster/backfill"
	"github.com/keelson-io/keelson/internal/history/archive"
)

// ShareHistory makes the node exchange a retained history, which may be nil, with the other members. Call it
// before Serve. The result is for server.Config.LongerHistories.
func (n *Node) ShareHistory(history *archive.Archive) func(context.Context) []*grpc.ClientConn {
	n.backfill = &backfill.Node{
		Archive: history, Store: n.server.Serving, Log: n.log,
		Cluster: func() (id, origin uint64) { return n.id.Cluster, n.History() },
		Peers: func() (peers []backfill.Peer) {
			for _, m := range n.Members() {
				if m.ID != n.id.Node {
					peers = append(peers, backfill.Peer{Name: m.Name, Conn: n.PeerConn(m.ID)})
				}
			}
			return peers
		},
	}
	return n.backfill.Longer
}
