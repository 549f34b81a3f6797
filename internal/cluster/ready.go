package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/store"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// What a node of a cluster waits for before it is ready.
const (
	waitsForLeader = "a leader, which needs a majority of the cluster's nodes"
	waitsForData   = "the cluster's data, from its leader"
	waitsForRest   = "committed entries that this node does not have yet"
	waitsForURLs   = "the member list to have this node's name and client URLs"
	waitsForVote   = "the leader to promote this learner"
	waitsForCheck  = "the initial corruption check"
)

// maxPatience is how long catchUp waits for an answer before it asks again.
const maxPatience = 10 * time.Second

// becomeReady calls ready once the node has caught up and passed its initial corruption check.
func (n *Node) becomeReady(ctx context.Context, ready func()) error {
	n.catchUp(ctx)
	if n.set.InitialCorruptCheck && ctx.Err() == nil {
		n.waitsFor.Store(new(waitsForCheck))
		n.log.Info("not ready yet: waiting for " + waitsForCheck)
		if err := n.comparer.compareFirst(ctx); err != nil {
			return err
		}
	}
	if n.set.automatic {
		n.becomeVoter(ctx)
	}
	if ctx.Err() == nil {
		rejoiner{n}.finish()
		n.waitsFor.Store(new(string))
		ready()
	}
	return nil
}

// catchUp returns when this node answers linearizable reads for the first time and is
// published, or when ctx ends. It logs what it waits for until then.
func (n *Node) catchUp(ctx context.Context) {
	var limit jobs.Limiter
	for patience := n.set.ElectionTimeout; ; patience = min(2*patience, maxPatience) {
		trying, cancel := context.WithTimeout(ctx, patience)
		st, err := n.server.Serving(trying)
		if err == nil {
			err = st.Fence(trying)
		}
		missing := waitsForURLs
		if err == nil {
			err = n.publish(trying, st)
		} else {
			missing = n.missing()
		}
		cancel()
		if err == nil {
			return
		}
		if ctx.Err() == nil && limit.Allow(missing, jobs.Never) {
			n.waitsFor.Store(&missing)
			n.log.Info("not ready yet: waiting for " + missing)
		}
		if !jobs.Sleep(ctx, n.set.HeartbeatInterval) {
			return
		}
	}
}

// publish puts this node's name and client URLs into the member list, from which clients
// take their endpoints. The node has caught up, so its own list is current. A member
// without client URLs counts as one that has never been up.
func (n *Node) publish(ctx context.Context, st *store.Store) error {
	m, member := n.newest().Members().Member(n.id.Node)
	if !member {
		return raftlog.ErrMemberNotFound
	}
	name := n.publishedName(m)
	if m.Name == name && slices.Equal(m.ClientURLs, n.self.ClientURLs) {
		return nil
	}
	if slices.ContainsFunc(n.newest().Members().Members, func(o clusterspec.Member) bool { return o.ID != m.ID && o.Name == name }) {
		n.log.WithField("name", name).Warn("another member has the same name: remove it if this node replaces it, or restart this node with another --name")
	}
	m.Name, m.ClientURLs = name, n.self.ClientURLs
	if err := n.peers.Publish(ctx, m); err != nil {
		return err
	}
	return st.Fence(ctx)
}

// missing returns what this node waits for before it is ready.
func (n *Node) missing() string {
	switch log := n.newest(); {
	case log.Status().Leader == 0:
		return waitsForLeader
	case len(log.Members().Members) == 0:
		return waitsForData
	default:
		return waitsForRest
	}
}

// becomeVoter has the leader promote this node, which has caught up.
func (n *Node) becomeVoter(ctx context.Context) {
	_ = n.retry(ctx, func() error { // fails only when ctx ends
		log := n.newest()
		if self, _ := log.Members().Member(n.id.Node); !self.Learner || self.Nonvoter {
			return nil
		}
		n.waitsFor.Store(new(waitsForVote))
		leader, known := log.Members().Member(log.Status().Leader)
		if !known {
			return errors.New("the cluster has no leader")
		}
		if _, err := n.callAny(ctx, leader.PeerURLs, methodPromote, profile{ID: n.id.Node}); err != nil {
			return fmt.Errorf("the leader has not promoted this node: %w", err)
		}
		applying, cancel := context.WithTimeout(ctx, joinTimeout)
		defer cancel()
		_, err := log.Head(applying)
		return err
	})
}

// publishedName is the node's name. A default name that another member has gives way to the
// address: machines that were installed from one image often share a host name.
func (n *Node) publishedName(self clusterspec.Member) string {
	taken := func(m clusterspec.Member) bool { return m.ID != self.ID && m.Name == n.self.Name }
	if own := addresses(self.PeerURLs); n.set.hostNamed && len(own) > 0 && slices.ContainsFunc(n.newest().Members().Members, taken) {
		return own[0]
	}
	return n.self.Name
}
