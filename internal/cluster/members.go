package cluster

import (
	"context"
	"errors"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/cluster/forward"
	"github.com/keelson-io/keelson/internal/cluster/roster"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/store"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// Members implements server.Cluster.
func (n *Node) Members() []*pb.Member {
	var all []*pb.Member
	for _, m := range n.newest().Members().Members {
		all = append(all, member(m))
	}
	return all
}

func member(m clusterspec.Member) *pb.Member {
	return &pb.Member{ID: m.ID, Name: m.Name, PeerURLs: m.PeerURLs, ClientURLs: m.ClientURLs, IsLearner: m.Learner}
}

// AddMember implements server.Cluster.
func (n *Node) AddMember(ctx context.Context, peerURLs []string, learner bool) (*pb.Member, error) {
	peerURLs, err := normalPeerURLs(peerURLs)
	if err == nil {
		second := !learner && len(n.voters()) == 1 // where there are more voters, they are a majority without it
		err = n.checkReach(peerURLs, second)
	}
	if err == nil {
		err = n.checkAdd(learner)
	}
	if err != nil {
		return nil, memberStatus(err)
	}
	m := clusterspec.Member{ID: raftlog.NewMemberID(n.id.Cluster, peerURLs, time.Now().UnixNano()), PeerURLs: peerURLs, Learner: learner}
	return member(m), memberStatus(n.newest().AddMember(ctx, m))
}

// dismiss removes a member that gets no replacement, and records r.
func (n *Node) dismiss(ctx context.Context, id uint64, r roster.Roster) error {
	log := n.newest()
	alone := log.WitnessState(ctx, false).Alone
	if err := n.removeMember(ctx, id, r); err != nil {
		return err
	}
	// The witness may be lost, and the only member could not restart until witnessKeeper removes it.
	if alone && len(log.Members().Members) == 1 {
		_ = log.RemoveWitness(ctx) // the member is removed, and witnessKeeper tries again
	}
	return nil
}

func (n *Node) removeMember(ctx context.Context, id uint64, r roster.Roster) error {
	if err := n.checkRelease(ctx, id); err != nil {
		return memberStatus(err)
	}
	return memberStatus(n.newest().RemoveMember(ctx, id, r))
}

// checkRelease returns why the cluster cannot do without the vote of member id.
func (n *Node) checkRelease(ctx context.Context, id uint64) error {
	err := n.checkRemove(id)
	if err == nil && id == n.id.Node && n.newest().Status().Leads {
		err = n.checkSuccessors(ctx)
	}
	return err
}

// UpdateMember implements server.Cluster.
func (n *Node) UpdateMember(ctx context.Context, id uint64, peerURLs []string) error {
	peerURLs, err := normalPeerURLs(peerURLs)
	if err == nil {
		voters := n.voters()
		err = n.checkReach(peerURLs, len(voters) > 1 && hasMember(voters, id))
	}
	if err != nil {
		return memberStatus(err)
	}
	return memberStatus(n.newest().UpdateMember(ctx, id, peerURLs))
}

// PromoteMember implements server.Cluster.
func (n *Node) PromoteMember(ctx context.Context, id uint64) error {
	return memberStatus(n.newest().PromoteMember(ctx, id))
}

// MoveLeader implements server.Cluster.
func (n *Node) MoveLeader(ctx context.Context, id uint64) error {
	return memberStatus(n.newest().MoveLeader(ctx, id))
}

// Leader implements server.Cluster.
func (n *Node) Leader() (forward.Leader, <-chan struct{}) {
	if m := n.server.Now(); m.Phase != driver.Serving { // what the leader does would not be seen here
		return forward.Leader{}, m.Next
	}
	log := n.newest()
	status, changed := log.Leadership()
	return forward.Leader{
		ID: status.Leader, Here: status.Leads, Conn: n.peers.Conn(status.Leader), Seen: status.Leaders, Term: status.Term, Tickets: log.Tickets(),
	}, changed
}

// Progress implements server.Cluster.
func (n *Node) Progress() (committed, applied uint64) {
	s := n.newest().Status()
	return s.Committed, s.Applied
}

// Learner implements server.Cluster. A nonvoter serves like a follower, so it does not count.
func (n *Node) Learner() (learner, sure bool) {
	ready := *n.waitsFor.Load() == "" // asked first: it becomes so after the members
	return isLearner(n.newest().Members(), n.id.Node, ready)
}

// isLearner is never sure of a node that was removed, so that its clients try another one.
func isLearner(members raftlog.Members, id uint64, ready bool) (learner, sure bool) {
	m, member := members.Member(id)
	return !member || m.Learner && !m.Nonvoter, ready && member
}

// Reach implements server.Cluster. A node with a full disk does not wait for a write
// that it cannot store: the leader has done the write, and linearizable reads fail on
// this node. Neither does a node whose reads the leader answers.
func (n *Node) Reach(ctx context.Context, revision int64) error {
	return n.relay.Reach(ctx, revision, n.reach)
}

func (n *Node) reach(ctx context.Context, revision int64) error {
	for {
		st, err := n.server.Serving(ctx)
		if err != nil || n.behind() {
			return err
		}
		if err = st.Reach(ctx, revision); !errors.Is(err, store.ErrStopped) {
			return err
		}
		now := n.server.Now()
		if failed := now.Log.Err(); now.Phase == driver.Ended || failed != nil && !now.Log.Reopens(failed) {
			return err
		}
		if !jobs.Sleep(ctx, 10*time.Millisecond) { // the log is opened again
			return ctx.Err()
		}
	}
}

// ControlConn is PeerConn for a small call that must not wait behind entries or a snapshot.
func (n *Node) ControlConn(id uint64) *grpc.ClientConn { return n.peers.ControlConn(id) }

// PeerConn returns the connection to the peer port of another member, or nil if there is none.
func (n *Node) PeerConn(id uint64) *grpc.ClientConn { return n.peers.Conn(id) }

func (n *Node) voters() []clusterspec.Member { return votersOf(n.newest().Members().Members) }

func votersOf(members []clusterspec.Member) []clusterspec.Member {
	return slices.DeleteFunc(slices.Clone(members), func(m clusterspec.Member) bool { return m.Learner })
}

func without(members []clusterspec.Member, ids ...uint64) []clusterspec.Member {
	return slices.DeleteFunc(slices.Clone(members), func(m clusterspec.Member) bool { return slices.Contains(ids, m.ID) })
}

func hasMember(members []clusterspec.Member, id uint64) bool {
	return slices.ContainsFunc(members, func(m clusterspec.Member) bool { return m.ID == id })
}

// hasBeenUp reports whether m has published its client URLs.
func hasBeenUp(m clusterspec.Member) bool { return len(m.ClientURLs) > 0 }
