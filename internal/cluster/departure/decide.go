package departure

import (
	"cmp"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/format/kubemeta"
)

const (
	// settleTime lets one command delete all the Nodes that it names.
	settleTime = 2 * time.Second
	// restartTime is how long a member without a Node may be down, so that it survives a restart of its service.
	restartTime = 5 * time.Second
)

// Verb is the kind of a Change.
type Verb int

// The verbs.
const (
	Remove  Verb = iota + 1
	Demote       // a voter becomes a standby
	Promote      // a standby becomes a voter
)

// member is what the leader knows about a member.
type member struct {
	id             uint64
	votes, standby bool // a learner that is about to get its vote has neither
	leads, started bool

	hasNode bool
	gone    bool          // it has had a Node, which was deleted
	deleted time.Duration // how long it has been gone
	down    time.Duration // 0 while it is connected
}

// allDeleted reports that no member has kept its Node. That is an accident, and says nothing about the machines.
func allDeleted(members []member) bool {
	return !slices.ContainsFunc(members, func(m member) bool { return m.hasNode })
}

// votes counts a cluster's votes, and those among them whose Nodes are gone.
type votes struct{ all, gone int }

func tally(members []member, witnesses int) votes {
	v := votes{all: witnesses}
	for _, m := range members {
		if m.votes {
			v.all++
		}
		if m.votes && m.gone {
			v.gone++
		}
	}
	return v
}

func (v votes) withGone() votes { return votes{v.all + 1, v.gone + 1} }

// isSafe reports whether the members without a Node should vote: each lets the cluster survive a
// further failure, and the others have a majority when all of them are switched off.
func (v votes) isSafe() bool { return v.all%2 == 1 && v.all-v.gone > v.all/2 }

// next returns the change to make now, if there is one. Only a member that is down is removed.
func next(members []member, witnesses int) (_ Verb, id uint64) {
	if allDeleted(members) {
		return 0, 0
	}
	departing := slices.DeleteFunc(slices.Clone(members), func(m member) bool { return m.deleted < settleTime || !m.started })
	slices.SortStableFunc(departing, byDeparture)
	if len(departing) > 0 && departing[0].down >= restartTime {
		return Remove, departing[0].id
	}
	now := tally(members, witnesses)
	for _, m := range members {
		serves := m.standby && m.started && m.down == 0
		if serves && (!m.gone || now.withGone().isSafe()) {
			return Promote, m.id
		}
	}
	settled := votes{all: now.all, gone: tally(departing, 0).gone}
	if i := slices.IndexFunc(departing, func(m member) bool { return m.votes }); i >= 0 && !settled.isSafe() {
		return Demote, departing[i].id
	}
	return 0, 0
}

// byDeparture puts the member that has been down the longest first, and the leader last.
func byDeparture(a, b member) int {
	switch {
	case a.leads:
		return 1
	case b.leads:
		return -1
	}
	return cmp.Compare(b.down, a.down)
}

// runsOn reports whether a member is on the machine of the control plane Node with this name.
func runsOn(m clusterspec.Member, name string, node kubemeta.Node) bool {
	isPeer := func(address string) bool {
		return slices.ContainsFunc(m.PeerURLs, func(peer string) bool {
			u, err := url.Parse(peer)
			return err == nil && sameHost(u.Hostname(), address)
		})
	}
	return node.ControlPlane && (strings.EqualFold(m.Name, name) || slices.ContainsFunc(node.Addresses, isPeer))
}

func sameHost(a, b string) bool {
	if ip := net.ParseIP(a); ip != nil {
		return ip.Equal(net.ParseIP(b))
	}
	return strings.EqualFold(a, b)
}
