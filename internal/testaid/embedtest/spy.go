package embedtest

import (
	"context"
	"testing"

	"github.com/keelson-io/keelson/internal/cluster"
	"github.com/keelson-io/keelson/internal/storage/datadir"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/registry"
	"github.com/keelson-io/keelson/internal/testaid/nodetest"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// Spy is for TestMain. It lets tests look inside the nodes, which Raft and Leader need.
func Spy() { registry.All[0] = spyDriver{} }

// Raft returns the node's view of the cluster.
func (n *Node) Raft() raftlog.Status {
	return n.Owner.Now().Log.(interface{ Status() raftlog.Status }).Status()
}

// Leader waits until all nodes know the same leader, and returns it and a follower.
func Leader(t *testing.T, nodes ...*Node) (leader, follower *Node) {
	t.Helper()
	return nodetest.AwaitLeader(t, nodes, (*Node).Raft)
}

type nodeKey struct{}

// spyDriver opens data directories as usual, and fills in the Node that is starting.
type spyDriver struct{ datadir.Driver }

func (d spyDriver) Place(text, dir string) (driver.Location, error) {
	at, err := d.Driver.Place(text, dir)
	return spyLocation{at}, err
}

type spyLocation struct{ driver.Location }

func (l spyLocation) Open(ctx context.Context, cfg *driver.Config, owner driver.Server) (driver.Backend, error) {
	backend, err := l.Location.Open(ctx, cfg, owner)
	if n, ok := ctx.Value(nodeKey{}).(*Node); ok && err == nil {
		n.Owner = owner
		if n.Member, ok = backend.(*cluster.Node); ok {
			_, n.ID = n.Member.IDs()
		}
	}
	return backend, err
}
