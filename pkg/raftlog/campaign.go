package raftlog

import (
	"slices"

	"go.etcd.io/raft/v3"

	"github.com/keelson-io/keelson/internal/cluster/liveness"
)

// campaign is how a node tries to become the leader before the election timeout, in
// ticks.
type campaign struct {
	in    int // until the next try
	every int // between two
	left  int // until it gives up; 0: it does not try

	atStart bool
	term    uint64 // in which it began
}

// hurry is called by the loop if there may be no leader to wait for: the leader gone has
// stopped, this node starts (raft.None), or it has refused a challenger (its own id). The voters
// then campaign in the order of their ids,
// a heartbeat interval apart. A mistake does no harm: nodes that still hear from a
// leader do not vote (PreVote, CheckQuorum), and this node follows it with its next message.
// A witness hears no leader, so its proxy decides by itself whether to ask it.
func (n *node) hurry(gone uint64) {
	s, rank := n.raw.BasicStatus(), 0
	for _, voter := range n.voters() {
		if voter != gone && voter < s.ID {
			rank++
		}
	}
	// The periods differ, so two nodes that have split the vote do not split it again.
	n.campaign = campaign{
		in: 1 + rank, every: len(n.voters()) + rank, left: int(n.election / n.tick),
		atStart: gone == raft.None, term: s.GetTerm(),
	}
}

// tickOnce is called by the loop once in a heartbeat interval.
func (n *node) tickOnce() {
	n.sayFarewell()
	n.onTick()
	n.watchProgress()
	if n.keepLeader() {
		return
	}
	if n.starts || n.tickWitness() { // else raft would campaign, too early
		return
	}
	n.raw.Tick()
	if n.campaign.left == 0 {
		return
	}
	n.campaign.left--
	s := n.raw.BasicStatus()
	// A start only sets off the first election. Disks are busy then, and another campaign
	// would disturb an election that waits for them.
	if n.campaign.atStart && (s.Lead != raft.None || s.GetTerm() != n.campaign.term) {
		n.campaign.left = 0
		return
	}
	// The successor of a stopped leader may not last, since its voters may have campaigned
	// meanwhile. So that campaign only pauses.
	if s.Lead != raft.None || !slices.Contains(n.voters(), s.ID) {
		return
	}
	if n.campaign.in--; n.campaign.in == 0 {
		n.campaign.in = n.campaign.every
		_ = n.raw.Campaign() // a node that gets no majority waits for the next try
	}
}

// keepLeader replaces a tick while package liveness confirms the leader, which happens only in tests.
func (n *node) keepLeader() bool {
	if !liveness.Confirms(n.view(), n.voters) || len(n.voters()) == 1 || n.witness.link.Load() != nil {
		return false
	}
	s := n.raw.BasicStatus()
	if s.RaftState == raft.StateLeader {
		if s.LeadTransferee != raft.None || n.settled.Load() != s.GetTerm() {
			return false
		}
		n.raw.ReadIndex(nil) // sends heartbeats without advancing the clock
	}
	return true
}

func (n *node) view() liveness.View {
	s := n.status.Load()
	return liveness.View{Cluster: n.witness.cluster, Leader: s.Leader, Term: s.Term}
}
