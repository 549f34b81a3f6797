package cluster

import (
	"context"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/cluster/memberfile"
	"github.com/keelson-io/keelson/internal/cluster/raftpeer"
)

// A recovered node may meet its old cluster again:
//
//	the old node                 what happens
//	has no leader, or starts     it learns that it was removed, and stops
//	belongs to a serving cluster both clusters continue, and report each other until the operator has chosen one
//
// A node that was forced with the flag, and not by keelson join, stops the old nodes in both cases.

// meetingMemory is how long a rival's call is reported. It covers a pause of watch, and a survey of silent addresses.
const meetingMemory = rivalPause + 3*joinTimeout

// meeting is a contact with a rival that watch has not found itself.
type meeting struct {
	rival profile
	at    time.Time
}

// profile is the node's profile, with the facts that tell which of two clusters has which writes.
func (r *rivals) profile(ctx context.Context) profile {
	p := r.node.profile()
	p.Recovery = memberfile.LoadRecovery(r.node.dir)
	ctx, cancel := context.WithTimeout(ctx, 100*time.Millisecond) // an answer must not wait for the data to reopen
	defer cancel()
	if st, err := r.node.server.Serving(ctx); err == nil {
		p.Revision, _ = st.Revision()
	}
	return p
}

// introduction returns what own says about itself when it looks for rivals. The old cluster may not know where a recovered node is.
func introduction(own profile) profile {
	if own.Recovery == nil {
		return profile{PeerURLs: own.PeerURLs} // so an empty node learns of this one
	}
	own.Process = "" // to an empty node, that marks a member
	return own
}

// calledBy notes a caller that was recovered from this node's cluster.
func (r *rivals) calledBy(caller, own profile) {
	separate := own.otherCluster(caller) || caller.disowns(own)
	if !separate || !caller.side().Left(own.side()) {
		return
	}
	r.met.Store(&meeting{caller, time.Now()})
	if r.strayLog.Allow("recovered", time.Minute) {
		r.node.log.Errorf("%s has recovered this cluster without this node. %s %s",
			caller, clusterspec.Writes(own.side(), caller.side()), chooseSide)
	}
}

const chooseSide = `Before you give up either side, see "When the old nodes return" in docs/cluster-recovery.md`

// spares reports whether a call must not be answered with the news that the caller was removed. That would stop a cluster that
// has outlived this node's recovery, with all its newer writes. While the caller cannot be asked, it is spared for now.
func (r *rivals) spares(call context.Context) bool {
	n := r.node
	from, known := n.peers.Caller(call)
	if !known || hasMember(n.newest().Members().Members, from) {
		return false
	}
	own := r.profile(call)
	if own.Recovery == nil || !own.Recovery.Lenient {
		return false
	}
	at := raftpeer.CallerAddresses(call)
	found := n.survey(call, at, introduction(own)).members
	i := slices.IndexFunc(found, func(p profile) bool { return p.ID == from })
	// The record is read again, because another old node may have shown meanwhile that its cluster serves.
	recovery := memberfile.LoadRecovery(n.dir)
	recorded := recovery == nil || slices.Contains(recovery.Spared, from)
	if i < 0 {
		return recorded || len(at) > 0
	}
	caller := found[i]
	if !recorded {
		if !caller.serves() || !own.disowns(caller) {
			return false
		}
		if !hasQuorum(call, n, caller) {
			return true
		}
		r.recordSpared(own, caller)
	}
	r.met.Store(&meeting{caller, time.Now()})
	return true
}

// recordSpared keeps a later election or reboot in the caller's cluster from costing it a member.
func (r *rivals) recordSpared(own, caller profile) {
	r.claiming.Lock()
	defer r.claiming.Unlock()
	recovery := memberfile.LoadRecovery(r.node.dir)
	if recovery == nil || slices.Contains(recovery.Spared, caller.ID) {
		return
	}
	for _, m := range without(caller.Members, own.ID) {
		recovery.Spared = append(recovery.Spared, m.ID)
	}
	r.node.log.Errorf("the cluster from which this node was recovered still serves, so there are two. %s %s",
		clusterspec.Writes(own.side(), caller.side()), chooseSide)
	if err := memberfile.SaveRecovery(r.node.dir, *recovery); err != nil {
		r.node.log.WithError(err).Warn("cannot record the members of the old cluster; trying again")
	}
}

// hasQuorum reports whether a majority confirms p's leader. A learner remembers a leader for ever.
func hasQuorum(ctx context.Context, n *Node, p profile) bool {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	return slices.ContainsFunc(addresses(p.claimed()), func(address string) bool {
		_, err := n.caller().AskCluster(ctx, address, true, nil)
		return err == nil
	})
}

// current returns a node of a rival cluster, and how this node knows of it, or nil.
func (r *rivals) current() (_ *profile, evidence string) {
	if found := r.found.Load(); found != nil {
		return found, "its --join leads to " + found.String()
	}
	if m := r.met.Load(); m != nil && time.Since(m.at) < meetingMemory {
		return &m.rival, m.rival.String() + " has called it"
	}
	return nil, ""
}

// RivalWrites says which side has which writes, if a recovery separates this node from a rival cluster. It is for keelson status.
func (n *Node) RivalWrites(ctx context.Context) string {
	rival, _ := n.rivals.current()
	if rival == nil {
		return ""
	}
	own, other := n.rivals.profile(ctx).side(), rival.side()
	if !own.Left(other) && !other.Left(own) {
		return ""
	}
	return clusterspec.Writes(own, other)
}
