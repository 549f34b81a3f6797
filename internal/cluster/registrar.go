package cluster

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/cluster/departure"
	"github.com/keelson-io/keelson/internal/cluster/memberfile"
	"github.com/keelson-io/keelson/internal/cluster/raftpeer"
	"github.com/keelson-io/keelson/internal/cluster/roster"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// answerMemory is how long the leader trusts a member's answer. A new connection ends that sooner, but a power cut can hide one.
const answerMemory = time.Minute

// registrar keeps the roster, on the leader. Whoever changes the roster holds Node.admitting.
type registrar struct {
	node *Node

	mu      sync.Mutex
	answers map[uint64]answer // mu; by member
}

// answer is what a member has said about itself.
type answer struct {
	profile
	connected, expires time.Time
}

// ask refreshes the answers of the members that are connected. It must not hold up a change, so the caller has no lock.
func (g *registrar) ask(ctx context.Context) {
	n := g.node
	ctx, cancel := context.WithTimeout(ctx, unusedTimeout)
	defer cancel()
	others := without(n.newest().Members().Members, n.id.Node)
	fresh := make([]answer, len(others))
	var asking sync.WaitGroup
	for i, m := range others {
		a, conn := &fresh[i], n.peers.ControlConn(m.ID)
		if *a = g.answerOf(m.ID); time.Now().Before(a.expires) || a.connected.IsZero() || conn == nil {
			continue
		}
		asking.Go(func() {
			a.profile, a.expires = profile{}, time.Now().Add(answerMemory)
			if err := raftpeer.Invoke(ctx, conn, "/"+joinService+"/"+methodDescribe, profile{}, &a.profile); err != nil || a.ID != m.ID {
				a.profile, a.expires = profile{}, time.Time{}
			}
		})
	}
	asking.Wait()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.answers = map[uint64]answer{}
	for i, m := range others {
		g.answers[m.ID] = fresh[i]
	}
}

// answerOf returns the answer of a member's present process. Its profile is zero if there is none.
func (g *registrar) answerOf(id uint64) answer {
	if id == g.node.id.Node {
		return answer{profile: g.node.profile()}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if connected := g.node.peers.HeardSince(id); !connected.Equal(g.answers[id].connected) {
		return answer{connected: connected}
	}
	return g.answers[id]
}

// lock takes Node.admitting, and returns the roster as it should be now. That does not exist while a member may not read it.
// A member that is down, and about to leave, does not count.
func (g *registrar) lock(ctx context.Context, isLeaving func(clusterspec.Member) bool) (_ roster.Roster, unlock func(), _ error) {
	n := g.node
	if !n.newest().Members().Roster.Exists() {
		g.ask(ctx)
	}
	n.admitting.Lock()
	r, err := g.current(ctx, isLeaving)
	return r, n.admitting.Unlock, err
}

func nobody(clusterspec.Member) bool { return false }

func (g *registrar) current(ctx context.Context, isLeaving func(clusterspec.Member) bool) (roster.Roster, error) {
	ms := g.node.newest().Members()
	r := ms.Roster.Follow(ms.Members)
	b := roster.Beginning{Members: ms.Members, Facts: map[uint64]roster.Facts{}}
	allRead := true
	for _, m := range ms.Members {
		switch a := g.answerOf(m.ID); {
		case a.Format >= roster.Format:
			r, b.Facts[m.ID], b.Settings = r.Learn(m.ID, a.Facts), a.Facts, append(b.Settings, a.Size)
		case a.ID != 0 || !isLeaving(m):
			allRead = false
		}
	}
	if r.Exists() || !allRead {
		return r, nil
	}
	return g.first(ctx, b)
}

// first returns a cluster's first roster.
func (g *registrar) first(ctx context.Context, b roster.Beginning) (roster.Roster, error) {
	n := g.node
	st, err := n.server.Serving(ctx)
	if err == nil {
		err = st.Fence(ctx)
	}
	if err != nil {
		return roster.Roster{}, err
	}
	if ms := n.newest().Members(); ms.Roster.Exists() || len(ms.Members) != len(b.Members) { // this leader had not applied all
		return roster.Roster{}, raftlog.ErrRosterChanged
	}
	stored, err := roster.Read(auth.Internal(ctx), st)
	if err != nil {
		return roster.Roster{}, err
	}
	b.Legacy, b.Links = stored.Legacy, stored.Links
	if own := memberfile.Load(n.dir).Legacy; own.Format > 0 { // a restore has taken the data's back in time
		b.Legacy, b.Links = own, nil
	}
	if len(b.Members) == 1 {
		b.List = n.invitation.List
	}
	return b.First(), nil
}

// RemoveMember implements server.Cluster. It is a person's decision, so the machine stays out. That holds for a former member too.
func (n *Node) RemoveMember(ctx context.Context, id uint64) error {
	r, unlock, err := n.registrar.lock(ctx, func(m clusterspec.Member) bool { return m.ID == id })
	defer unlock()
	if err != nil {
		return memberStatus(err)
	}
	if left := r.Machine(id).Left; left != "" && left != roster.Declared {
		return memberStatus(cmp.Or(n.newest().SetRoster(ctx, r.Retire(id, roster.Declared)), raftlog.ErrMemberRemoved)) // as etcd answers
	}
	return n.dismiss(ctx, id, r.Retire(id, roster.Declared))
}

// Resize implements server.Cluster.
func (n *Node) Resize(ctx context.Context, to roster.Resize) (before roster.Roster, err error) {
	leader, _ := n.Leader()
	switch {
	case leader.Here:
		return n.resize(ctx, to)
	case leader.Conn == nil:
		return before, memberStatus(raftlog.ErrNotLeader)
	}
	err = raftpeer.Invoke(ctx, leader.Conn, "/"+joinService+"/"+methodResize, to, &before)
	return before, err
}

// resize is Resize on the leader.
func (n *Node) resize(ctx context.Context, to roster.Resize) (roster.Roster, error) {
	if to.Size < 0 || to.Size > roster.MaxSize {
		return roster.Roster{}, status.Errorf(codes.InvalidArgument, "a cluster cannot have the size %d", to.Size)
	}
	if _, err := n.newest().Head(ctx); err != nil {
		return roster.Roster{}, memberStatus(err)
	}
	r, unlock, err := n.registrar.lock(ctx, nobody)
	defer unlock()
	if err == nil && to.Size > 0 && r.Exists() {
		err = n.newest().SetRoster(ctx, r.Resized(to))
	}
	return r, memberStatus(err)
}

// Size returns the cluster's size. Until the cluster has a roster, that is this node's setting.
func (n *Node) Size() int {
	if r := n.newest().Members().Roster; r.Exists() {
		return r.Size
	}
	return n.set.ClusterSize
}

// Membership returns the facts for keelson status. Only the leader knows those about Kubernetes' Nodes.
func (n *Node) Membership() clusterspec.Membership {
	ms := n.newest().Members()
	ms.Roster = ms.Roster.Follow(ms.Members)
	facts := clusterspec.Membership{Size: n.Size(), Setting: n.facts.Setting, Node: ms.Roster.Machine(n.id.Node).Node.Name}
	for _, m := range slices.Backward(ms.Roster.Machines) {
		member, isMember := ms.Member(m.ID)
		if !isMember {
			continue
		}
		facts.Newest = append(facts.Newest, m.HexID())
		if ms.Roster.Word(ms.Members, member) != member.Name {
			facts.Ambiguous = append(facts.Ambiguous, m.HexID())
		}
	}
	if o := n.departures.last.Load(); o != nil {
		facts.Notes, facts.KeptOut = o.Notes, o.KeptOut
	}
	return facts
}

// Claims returns the members that were removed with their Nodes, and may return.
func (n *Node) Claims() (removed []uint64, known bool) {
	r := n.newest().Members().Roster
	return r.Claims(), n.WaitsFor() == "" && (r.Exists() || !n.set.automatic)
}

// found writes the first roster of a cluster that this process has begun from a list. It has no earlier release to return to, so
// it can use the present formats without waiting for a change of its members.
func (g *registrar) found(ctx context.Context) {
	n := g.node
	for jobs.Sleep(ctx, departure.Interval) && !n.newest().Members().Roster.Exists() {
		if !n.newest().Status().Leads || n.WaitsFor() != "" {
			continue
		}
		bounded, cancel := context.WithTimeout(ctx, joinTimeout)
		r, unlock, err := g.lock(bounded, nobody)
		if err == nil {
			err = n.newest().SetRoster(bounded, r)
		}
		unlock()
		if cancel(); err != nil {
			n.log.WithError(err).Debug("cannot write the first roster yet")
		}
	}
}
