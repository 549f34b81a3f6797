package cluster

import (
	"context"
	"time"

	"google.golang.org/grpc"

	"github.com/keelson-io/keelson/internal/cluster/raftpeer"
	"github.com/keelson-io/keelson/internal/cluster/snapshotlock"
)

const snapshotLockService = "keelson.turn.v1.Turn"

func (n *Node) serveSnapshotLock(s grpc.ServiceRegistrar) {
	raftpeer.Serve(s, snapshotLockService, raftpeer.Method("State", func(context.Context, struct{}) (snapshotlock.State, error) {
		return n.snapshotLock.State(), nil
	}))
}

// LockSnapshots waits until no other node makes a scheduled snapshot. The others then wait until
// release is called, or for limit. It fails only if ctx ends.
func (n *Node) LockSnapshots(ctx context.Context, limit time.Duration) (release func(), _ error) {
	return n.snapshotLock.Take(ctx, limit, n.snapshotLockPeers)
}

func (n *Node) snapshotLockPeers() (peers []snapshotlock.Peer) {
	for _, m := range without(n.newest().Members().Members, n.id.Node) {
		if conn := n.peers.ControlConn(m.ID); conn != nil {
			peers = append(peers, snapshotlock.Peer{ID: m.ID, Ask: func(ctx context.Context) (s snapshotlock.State, err error) {
				err = raftpeer.Invoke(ctx, conn, "/"+snapshotLockService+"/State", struct{}{}, &s)
				return s, err
			}})
		}
	}
	return peers
}
