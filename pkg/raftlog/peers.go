package raftlog

import (
	"context"
	"encoding/json"
	"path/filepath"
	"slices"
	"strconv"
	"sync/atomic"

	"google.golang.org/grpc"

	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/cluster/raftpeer"
	"github.com/keelson-io/keelson/internal/cluster/slowleader"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/layout"
)

// Peers is the gRPC Transport. A message that cannot be sent is dropped, and Raft is told
// that the node is unreachable.
type Peers struct {
	*transport
	log atomic.Pointer[Log] // set by Use
}

type transport = raftpeer.Peers

// NewPeers returns a Transport that knows no other nodes yet.
func NewPeers(opt raftpeer.Options) *Peers {
	return &Peers{transport: raftpeer.New(opt, func(to uint64) (string, raftpeer.Incarnations) {
		if opt.Dir == "" {
			return "", raftpeer.Incarnations{}
		}
		dir := filepath.Join(opt.Dir, layout.Raft)
		return readOrigin(dir), incarnations(dir, opt.ID, to)
	})}
}

// Serve makes s pass what other nodes send to log, whose Transport is ps.
func (ps *Peers) Serve(s grpc.ServiceRegistrar, log *Log) {
	ps.Use(log)
	raftpeer.Register(s, ps.transport)
}

// Use replaces the log that other nodes reach.
func (ps *Peers) Use(log *Log) {
	var node raftpeer.Node
	if log != nil {
		node = localNode{log}
	}
	ps.log.Store(log)
	raftpeer.Attach(ps.transport, node)
}

// HasOtherHistory reports whether a node that tells this origin is known to have another history than the node in dir.
func HasOtherHistory(dir, origin string) bool {
	own, other := founding(readOrigin(filepath.Join(dir, layout.Raft))), founding(origin)
	return own != "" && other != "" && own != other
}

// Publish announces the name and the client URLs of m, this node, to the cluster.
func (ps *Peers) Publish(ctx context.Context, m clusterspec.Member) error {
	log := ps.log.Load()
	s := log.Status()
	if s.Leads {
		return log.publish(ctx, m)
	}
	conn := ps.Conn(s.Leader)
	if conn == nil {
		return ErrNotLeader
	}
	return raftpeer.SendMember(ctx, ps.transport, conn, s.Leader, m)
}

// localNode adapts a Log to raftpeer.Node without adding to the Log's API.
type localNode struct{ *Log }

func (n localNode) LeaderGone(id uint64)     { n.leaderGone(id) }
func (n localNode) RefusedBy(id uint64) bool { return n.refusedBy(id) }

func (n localNode) Report() *slowleader.Report { return new(n.node.vitals.view.Load().Reports[n.id]) }

// Leader returns the node whose exit matters. Beside a witness that is the peer, whichever leads.
func (n localNode) Leader() uint64 {
	if n.Log.Members().Witness != nil {
		return n.node.peer()
	}
	return n.Status().Leader
}

func (n localNode) Removed(id uint64) error {
	if slices.Contains(n.Log.Members().Removed, id) {
		return eventlog.ErrRemoved
	}
	return nil
}

func (n localNode) CheckOrigin(id uint64, origin []string) error { return n.checkOrigin(id, origin) }

func (n localNode) Incarnations(to uint64) raftpeer.Incarnations {
	return incarnations(n.node.disk.dir, n.id, to)
}

func (n localNode) CheckIncarnations(from uint64, sent raftpeer.Incarnations) error {
	return n.checkIncarnations(from, sent)
}

func (n localNode) End() raftpeer.LogEnd {
	index, _ := n.node.disk.mem.LastIndex() // never fails
	term, _ := n.node.disk.mem.Term(index)  // 0 if the entry has just been replaced
	return raftpeer.LogEnd{Term: term, Index: index}
}

func (n localNode) Origin() string {
	if value := n.origin.value.Load(); value != nil {
		return *value
	}
	return ""
}

func (n localNode) Members(ctx context.Context, linearizable bool) (any, error) {
	if linearizable {
		if _, err := n.Head(ctx); err != nil {
			return nil, err
		}
	}
	return n.Log.Members().Members, nil
}

func (n localNode) Publish(ctx context.Context, member []byte) error {
	var m clusterspec.Member
	if err := json.Unmarshal(member, &m); err != nil {
		return err
	}
	return n.publish(ctx, m)
}

func formatID(id uint64) string { return strconv.FormatUint(id, 16) }

// Probe implements Transport.
func (ps *Peers) Probe(ctx context.Context, probe slowleader.Probe) (*slowleader.Report, error) {
	return raftpeer.Probe(ctx, ps.transport, probe)
}
