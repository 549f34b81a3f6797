// Package peered declares what a server asks of a cluster node, beyond the released datastore.Node.
package peered

import (
	"context"
	"time"

	"google.golang.org/grpc"

	"github.com/keelson-io/keelson/internal/cluster/relay"
	"github.com/keelson-io/keelson/internal/cluster/witness"
	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/internal/lessor/deadlines"
	"github.com/keelson-io/keelson/internal/lessor/duty"
	"github.com/keelson-io/keelson/pkg/archive"
)

// Node is implemented by cluster.Node, which documents the methods, and asserts that at compile time.
type Node interface {
	ControlConn(id uint64) *grpc.ClientConn
	Role() duty.Role
	SnapshotTurn(ctx context.Context, limit time.Duration) (release func(), err error)
	Deadlines() deadlines.Keeper
	Relay() *relay.Switch
	Vitals() health.Progress
	CheckWitness(ctx context.Context) witness.State
	Formation() (size int, rival string)
	RivalWrites(ctx context.Context) string
	History() uint64
	MovedTo() []string
	Departures() []string
	Newest() []uint64
	Claims(ctx context.Context) ([]uint64, error)
	ShareHistory(*archive.Archive) func(context.Context) []*grpc.ClientConn
}
