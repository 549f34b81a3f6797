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

// voter is what the leader knows about a voting member.
type voter struct {
	id      uint64
	hasNode bool
	deleted time.Duration // how long its Node has been gone; 0 if it exists, or the member never had one
	down    time.Duration // 0 while it is connected
}

// allDeleted reports that no member has kept its Node. That is an accident, and says nothing about the machines.
func allDeleted(voters []voter) bool {
	return !slices.ContainsFunc(voters, func(v voter) bool { return v.hasNode })
}

// next returns the member to remove now, or 0. A running member may get its Node back, so it stays while
// its vote lets the cluster survive a further failure, and the machines with a Node have a majority.
func next(voters []voter, witnesses int) uint64 {
	departing := slices.DeleteFunc(slices.Clone(voters), func(v voter) bool { return v.deleted < settleTime })
	if len(departing) == 0 || allDeleted(voters) {
		return 0
	}
	first := slices.MaxFunc(departing, func(a, b voter) int { return cmp.Compare(a.down, b.down) })
	votes := len(voters) + witnesses
	if first.down >= restartTime || votes%2 == 0 || votes-len(departing) <= votes/2 {
		return first.id
	}
	return 0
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
