// Package raftpeer is the gRPC transport between the nodes of a Raft cluster.
//
// Each peer gets two connections, one for entries and one for all other messages, so that a
// heartbeat never waits behind a large batch. Raft tolerates the reordering. A message that
// cannot be sent is dropped, and Raft is told that the peer is unreachable.
//
// The names of the service, its methods and its headers are the wire format: different
// versions run side by side during an upgrade.
//
// raftlog.Peers embeds Peers, so its exported methods are public API. What only raftlog
// needs is a function.
package raftpeer

import (
	"context"
	"errors"
	"io"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/keelson-io/keelson/internal/base/hints"
	"github.com/keelson-io/keelson/internal/cluster/slowleader"
)

// ErrStuck means that a node cannot proceed until its disk has free space.
var ErrStuck = errors.New("raft: this node's disk is full, and the node lacks recent writes: free space on its disk, and use another node until then")

// ErrLeftBehind, from CheckOrigin, tells the caller that it was removed.
var ErrLeftBehind = hints.LeftBehind.Errorf("raft: this node was removed from the cluster")

// Node is the local node as the transport sees it. All methods may be called concurrently.
type Node interface {
	Raft
	Snapshots
	Membership
}

// Raft receives messages, and news about peers.
type Raft interface {
	Step(m *raftpb.Message) error
	Unreachable(id uint64) // a message to id was dropped
	End() LogEnd
	Leader() uint64
	LeaderGone(id uint64) // the leader's process has exited
	Report() *slowleader.Report
}

// Snapshots produces and installs snapshots. ReadSnapshot may return ErrStuck.
type Snapshots interface {
	WriteSnapshot(ctx context.Context, w io.Writer) error
	ReadSnapshot(ctx context.Context, r io.Reader) error
	ReportSnapshot(id uint64, received bool)
	HandOver(ctx context.Context) error // moves the leadership to another voter, if there is one
	Disk() DiskState
}

// Membership decides which nodes belong to the cluster. Members travel as JSON objects, of
// which the transport reads only the ID.
type Membership interface {
	// Members returns the member list, confirmed by a quorum if linearizable is set.
	Members(ctx context.Context, linearizable bool) (any, error)
	Publish(ctx context.Context, member []byte) error
	// Removed returns the error to answer id with if it was removed, or nil.
	Removed(id uint64) error
	// RefusedBy is called when id considers this node removed. True stops the retries.
	RefusedBy(id uint64) bool
	// Origin identifies the cluster's history; "" if unknown. CheckOrigin compares a peer's.
	Origin() string
	CheckOrigin(from uint64, origin []string) error
	// Incarnations is what a stream to a node begins with. CheckIncarnations returns an error
	// if the stream must be refused; otherwise it has tried to record the sender durably.
	Incarnations(to uint64) Incarnations
	CheckIncarnations(from uint64, sent Incarnations) error
}

// Incarnations identify the Raft directories at both ends of a stream, as its sender knows
// them. Each is "" if unknown.
type Incarnations struct{ Sender, Receiver string }
