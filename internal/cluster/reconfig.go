package cluster

import (
	"fmt"
	"time"

	"github.com/keelson-io/keelson/pkg/raftlog"
)

// steadyTime is how long nodes have to be connected before they count when members are
// added or removed: etcd's HealthInterval. A node that comes and goes is not one to rely
// on for the next majority.
var steadyTime = 5 * time.Second

// checkSteady refuses a change of the members, as etcd does, if too few voters have
// been connected to this node for steadyTime. needed returns how many must be, of the
// present number of voters.
func (n *Node) checkSteady(needed func(voters int) int) error {
	if n.set.AnyReconfig {
		return nil
	}
	voters := usableWitnesses(n.newest())
	steady := voters
	for _, m := range n.voters() {
		voters++
		if since := n.peers.HeardSince(m.ID); m.ID == n.id.Node || !since.IsZero() && time.Since(since) >= steadyTime {
			steady++
		}
	}
	if voters > 1 && steady < needed(voters) {
		return fmt.Errorf("%w: %d of %d have been connected for %v", raftlog.ErrUnhealthy, steady, voters, steadyTime)
	}
	return nil
}

func majority(voters int) int { return voters/2 + 1 }

// checkAdd is checkSteady for a new member, which may not be up for a while.
func (n *Node) checkAdd(learner bool) error {
	if learner {
		return n.checkSteady(majority)
	}
	return n.checkSteady(func(voters int) int { return majority(voters + 1) })
}

// checkRemove is checkSteady before the removal of member id, if that one is up. The
// majority already does without a member that is down.
func (n *Node) checkRemove(id uint64) error {
	m, _ := n.newest().Members().Member(id)
	if m.Learner || id != n.id.Node && n.peers.HeardSince(id).IsZero() {
		return nil
	}
	return n.checkSteady(func(voters int) int { return majority(voters-1) + 1 })
}

// checkReach checks the new peer URLs of a member. The other nodes cannot reach them if
// they use TLS and the URLs do not, or the other way round. Such URLs are refused if a
// majority needs the member. Else they can be changed later. etcd always allows them.
func (n *Node) checkReach(peerURLs []string, needed bool) error {
	err := n.set.checkSameSecurity(peerURLs)
	if err == nil || needed {
		return err
	}
	n.log.WithError(err).Warn("the other nodes cannot reach the member: change its peer URLs with etcdctl member update")
	return nil
}
