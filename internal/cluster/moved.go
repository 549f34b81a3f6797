package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/base/hints"
	"github.com/keelson-io/keelson/internal/cluster/memberfile"
	"github.com/keelson-io/keelson/internal/net/dialing"
	"github.com/keelson-io/keelson/internal/net/endpoint"
	"github.com/keelson-io/keelson/internal/net/listen"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// checkMoved handles a node whose settings name none of its member's peer URLs. If the member still
// answers there, this node runs on a copy of its disk. It would hear from no leader, so it would
// take the witness from the healthy nodes and acknowledge writes that they never see.
func (r *relocator) checkMoved(ctx context.Context, log *raftlog.Log) error {
	n := r.node
	members, err := log.LastMembers()
	if err != nil {
		return withRescue(err)
	}
	m, ok := members.Member(n.id.Node)
	own, _ := listen.ParseURLs(n.self.PeerURLs) // resolve has checked them
	member := addresses(m.PeerURLs)
	if !ok || !n.set.known || len(members.Members) == 1 || slices.ContainsFunc(own, endpoint.URL.Wildcard) {
		r.takeSeat() // there is nothing to compare, or nobody to mislead
		return nil
	}
	if overlap(addresses(n.self.PeerURLs), member) {
		r.takeSeat()
		return nil
	}
	renumbered := n.set.automatic && memberfile.IsHere(n.host, n.dir)
	if err := r.checkOthersURL(members); err != nil && !renumbered {
		return err
	}
	self := profile{Cluster: n.id.Cluster}
	if history, certain := log.DataID(n.id.Cluster); certain {
		self.History = history
	}
	// The URLs may be another name for this node, which accepts connections but does not answer yet.
	asking, cancel := dialing.WithTimeout(ctx, probeTimeout, member...)
	defer cancel()
	there, err := n.callAny(asking, m.PeerURLs, methodDescribe, profile{})
	listed := strings.Join(m.PeerURLs, ",")
	switch {
	case err == nil && there.ID == m.ID && !there.otherCluster(self):
		return fmt.Errorf("%w: %s is a copy of the data directory of node %x, which is running at %s. To add a node, move the copy aside, and start this node with --join and an empty data directory",
			driver.ErrConfig, n.dir, m.ID, listed)
	case renumbered:
		r.takeSeat()
		n.log.WithField("listed", listed).Info("this node has new peer URLs: looking for the other members")
	case err == nil || !slices.ContainsFunc(member, func(address string) bool { return n.accepts(ctx, address) }):
		r.movedFrom.Store(&m.PeerURLs)
		n.log.Warnf("the member list has the peer URLs %s for this node, but its settings have %s, so the other nodes cannot reach it. %s",
			listed, strings.Join(n.self.PeerURLs, ","), hints.Moved(fmt.Sprintf("%x", m.ID), n.self.PeerURLs, n.set.TokenFile != ""))
	}
	return nil
}

func (r *relocator) takeSeat() {
	r.seated.Store(r.node.set.automatic)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.recordSeat()
}

// recordSeat is called with r.mu held.
func (r *relocator) recordSeat() {
	n := r.node
	if !r.seated.Load() {
		return
	}
	var urls []string
	for _, m := range without(r.members.Members, n.id.Node) {
		urls = append(urls, m.PeerURLs...)
	}
	if err := memberfile.Take(n.host, n.dir, urls, r.members.Roster); err != nil {
		n.log.WithError(err).Warn("cannot record the members' addresses; trying again at the next start")
	}
}

// checkOthersURL refuses a moved node that has taken another member's address in a cluster with a
// witness. It is usually a copy, which would take over while its original is down, and lock it out.
func (r *relocator) checkOthersURL(members raftlog.Members) error {
	n := r.node
	own := addresses(n.self.PeerURLs)
	for _, m := range members.Members {
		if members.Witness != nil && overlap(addresses(m.PeerURLs), own) {
			return fmt.Errorf("%w: %s has the data of member %x, but this node has the peer URL of member %x. If the directory is a copy, move it aside, and start this node with --join and an empty data directory. If it is the original, use its old peer URL, or one that no member has",
				driver.ErrConfig, n.dir, n.id.Node, m.ID)
		}
	}
	return nil
}

// MovedTo returns the peer URLs of this node's settings, for as long as the member list has
// others at which the node was not found. It is for keelson status.
func (n *Node) MovedTo() []string {
	m, _ := n.newest().Members().Member(n.id.Node)
	if urls := n.relocator.current()[m.ID]; urls != nil && !n.isSelf(m) {
		return urls
	}
	if from := n.relocator.movedFrom.Load(); from == nil || !slices.Equal(*from, m.PeerURLs) {
		return nil
	}
	return n.self.PeerURLs
}
