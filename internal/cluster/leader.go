package cluster

import (
	"context"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/base/jobs"
)

// watchLeader keeps led up to date. An election that nobody wins does not begin the
// time without a leader anew. A node that lacks the leader's writes counts as one
// without a leader.
func (n *Node) watchLeader(ctx context.Context) {
	var end time.Time // of patience; zero while there is a leader
	for {
		status, changed := n.newest().Leadership()
		wait := n.set.ElectionTimeout // the log may be another one
		switch {
		case hasLeader(n, status.Leader) && !n.behind():
			end = time.Time{}
			n.led.Set(true)
		case end.IsZero():
			end = time.Now().Add(noLeaderElections * n.set.ElectionTimeout)
		case !time.Now().Before(end):
			n.led.Set(false)
		default:
			wait = min(wait, time.Until(end))
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-time.After(wait):
		}
	}
}

// hasLeader reports whether node n has a leader. A nonvoter holds no election, so Raft keeps naming a leader that is gone.
func hasLeader(n *Node, leader uint64) bool {
	self, _ := n.newest().Members().Member(n.id.Node)
	return leader != 0 && (!self.Nonvoter || !n.peers.HeardSince(leader).IsZero())
}

// answers implements Answers for every log of the node.
func (n *Node) answers() (<-chan struct{}, bool) {
	there := hasLeader(n, n.newest().Status().Leader)
	if there && !n.behind() {
		n.led.Set(true) // watchLeader may not have heard of it yet
	}
	lost, _ := n.led.Answers()
	return lost, there
}

// HandOver lets another node become the leader, so that nobody has to wait for an election.
func (n *Node) HandOver() {
	ctx, cancel := context.WithTimeout(context.Background(), n.set.ElectionTimeout)
	defer cancel()
	err := n.handOver(ctx, jobs.StoppingLeader, n.log, "this node is stopping: it has handed the leadership over")
	if err != nil {
		n.log.WithError(err).Warn("handing over the leadership failed: the other nodes elect a leader after the election timeout")
	}
}

// handOver gives the leadership to another voter, if this node has it and the action is allowed.
func (n *Node) handOver(ctx context.Context, action jobs.Job, logger *logrus.Entry, evidence string) error {
	log := n.newest()
	if !log.Status().Leads || !n.cfg.Actions.Allowed(action) {
		return nil
	}
	if err := log.HandOver(ctx); err != nil || log.Status().Leads { // the only voter keeps it
		return err
	}
	n.cfg.Actions.Took(action, logger, evidence)
	return nil
}
