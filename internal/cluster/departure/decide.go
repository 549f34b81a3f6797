package departure

import (
	"cmp"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
)

const (
	// settleTime lets one command delete all the Nodes that it names.
	settleTime = 2 * time.Second
	// restartTime is how long a member without a Node may be down, so that it survives a restart of its service.
	restartTime = 5 * time.Second
)

// Verb is a change of the members. Its value is the format of its evidence, for the member's ID and its Node.
type Verb string

// The verbs.
const (
	Remove  Verb = "member %x was removed, because its Kubernetes Node %s was deleted and it is down"
	Demote  Verb = "member %x serves without a vote, because its Kubernetes Node %s was deleted"
	Promote Verb = "member %x has its vote again, because its Kubernetes Node %s is back or the cluster is safer with that vote"
)

// member is what the leader knows about a member. Times count steps, so that a stall of the leader does not count.
type member struct {
	clusterspec.Member
	seen    int64 // the revision at which this leader first saw it
	hasNode bool
	returns bool          // it is a nonvoter that has just taken the place of its removed self
	deleted time.Duration // how long ago its Node was deleted; 0 if it has one, or never had one
	down    time.Duration // 0 while it is connected
}

func (m member) votes() bool { return !m.Learner }

// allDeleted reports that no member has kept its Node. That is an accident, and says nothing about the machines.
func allDeleted(members []member) bool {
	return !slices.ContainsFunc(members, func(m member) bool { return m.hasNode })
}

func count(all []member, is func(member) bool) int {
	return len(all) - len(slices.DeleteFunc(slices.Clone(all), is))
}

func (c Cluster) has(id uint64) bool {
	return slices.ContainsFunc(c.Members, func(m clusterspec.Member) bool { return m.ID == id })
}

// isComplete reports whether so many voters are the cluster's size. Where the settings differ, the lowest counts that
// the cluster has not outgrown. Without any, an odd number of votes from three on is complete.
func (c Cluster) isComplete(voters int) bool {
	if votes := voters + c.Witnesses; len(c.Sizes()) == 0 {
		return votes >= 3 && votes%2 == 1
	}
	return slices.Contains(c.Sizes(), voters)
}

// hasRoom reports whether the cluster has a further place when so many are taken.
func (c Cluster) hasRoom(taken int) bool {
	return !c.isComplete(taken) && (len(c.Sizes()) == 0 || taken < slices.Max(c.Sizes()))
}

// CheckReturn returns ErrStaysOut unless the removed member former may join again from its present URLs.
func (all Links) CheckReturn(c Cluster, former clusterspec.Member, sameMachine bool) error {
	l := all[former.ID]
	isThere := func(m clusterspec.Member) bool { return overlaps(m.PeerURLs, former.PeerURLs) }
	others := slices.DeleteFunc(slices.Clone(c.Members), func(m clusterspec.Member) bool { return isThere(m) && !started(m) })
	isIdle := func(m clusterspec.Member) bool { return m.Nonvoter && !all[m.ID].isBack() }
	taken := len(slices.DeleteFunc(slices.Clone(others), isIdle))
	switch {
	case !all.MayReturn(former.ID) && l.Replaced.IsZero(), c.has(former.ID):
		return ErrStaysOut.Errorf("this node stays out, because a person or a recovery has removed it, or a member has taken its name")
	case !all.MayReturn(former.ID), all.hasSuccessor(former.ID, c), slices.ContainsFunc(others, isThere), !c.hasRoom(taken):
		return ErrStaysOut.Errorf("this node stays out, because its Node %s was deleted, and another machine has taken its place", l.Node)
	case !sameMachine && !overlaps(l.PeerURLs, former.PeerURLs):
		return ErrStaysOut.Errorf("this node stays out, because its data comes from another machine")
	}
	return nil
}

// hasSuccessor reports whether a member has the Node of a removed one, as it has after a return.
func (all Links) hasSuccessor(id uint64, c Cluster) bool {
	return slices.ContainsFunc(c.Members, func(m clusterspec.Member) bool {
		return started(m) && strings.EqualFold(cmp.Or(all[m.ID].Node, m.Name), all[id].Node)
	})
}

// isSafe reports whether the members without a Node should vote: each lets the cluster survive a
// further failure, and the others have a majority when all of them are switched off.
func isSafe(votes, gone int) bool { return votes%2 == 1 && votes-gone > votes/2 }

// next returns the change to make now, if there is one. Only a member that is down is removed. So many removed members
// have claims, and a nonvoter without a Node does not get their places.
func next(members []member, claims int, c Cluster) (_ Verb, id uint64) {
	if allDeleted(members) {
		return "", 0
	}
	departing := slices.DeleteFunc(slices.Clone(members), func(m member) bool { return m.deleted < settleTime || !started(m.Member) })
	rank := func(m member) uint64 { return m.ID - c.Leader - 1 } // wraps around, so that the leader is last
	slices.SortFunc(departing, func(a, b member) int { return cmp.Or(cmp.Compare(b.down, a.down), cmp.Compare(rank(a), rank(b))) })
	if len(departing) > 0 && departing[0].down >= restartTime {
		return Remove, departing[0].ID
	}
	votes, gone := count(members, member.votes)+c.Witnesses, count(members, func(m member) bool { return m.votes() && m.deleted > 0 })
	taken := count(members, func(m member) bool { return !m.Nonvoter }) // a learner is about to vote
	promised := claims + count(members, func(m member) bool { return m.returns })
	for _, m := range members {
		serves := m.Nonvoter && started(m.Member) && m.down == 0
		helps := func() bool { return isSafe(votes+1, gone+1) && (m.returns || c.hasRoom(taken+promised)) }
		if serves && (m.deleted == 0 || helps()) && c.hasRoom(taken) {
			return Promote, m.ID
		}
	}
	if i := slices.IndexFunc(departing, member.votes); i >= 0 && !isSafe(votes, count(departing, member.votes)) {
		return Demote, departing[i].ID
	}
	return "", 0
}

// isNode reports whether n is on the machine of member m. The name alone proves nothing once the machine's addresses are known.
// A kubelet that registers its Node again sets no label for the role.
func (l link) isNode(m clusterspec.Member, name string, n node) bool {
	isPeer := func(address string) bool { return hasHost(m, address) }
	isSame := n.created == l.Created || overlaps(n.ips, l.IPs) || slices.ContainsFunc(n.ips, isPeer)
	hasName := len(l.IPs) == 0 && (name == l.Node || strings.EqualFold(name, m.Name))
	return name == l.Node && isSame || n.ControlPlane && (hasName || slices.ContainsFunc(n.Addresses, isPeer))
}

func hasHost(m clusterspec.Member, host string) bool {
	ip := net.ParseIP(host)
	return slices.ContainsFunc(m.PeerURLs, func(peer string) bool {
		u, err := url.Parse(peer)
		return err == nil && (strings.EqualFold(u.Hostname(), host) || ip != nil && ip.Equal(net.ParseIP(u.Hostname())))
	})
}

// started is false for a member that has never been up, such as the one of an interrupted return.
func started(m clusterspec.Member) bool { return m.Name != "" }

func overlaps(a, b []string) bool {
	return slices.ContainsFunc(a, func(s string) bool { return slices.Contains(b, s) })
}
