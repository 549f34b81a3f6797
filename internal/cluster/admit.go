package cluster

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/grpc"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/cluster/raftpeer"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// serveJoin is a member's side of --join.
func (n *Node) serveJoin(s grpc.ServiceRegistrar) {
	methods := []grpc.MethodDesc{
		raftpeer.Method(methodDescribe, n.describe), raftpeer.Method(methodAdd, n.addNewcomer), raftpeer.Method(methodPromote, n.promoteNewcomer),
	}
	if n.set.TokenFile != "" { // for a Visitor
		remove := func(ctx context.Context, p profile) (profile, error) { return profile{}, n.RemoveMember(ctx, p.ID) }
		methods = append(methods, raftpeer.Method(methodRemove, remove), raftpeer.Method(methodSettings, n.tellSettings))
	}
	raftpeer.Serve(s, joinService, methods...)
}

func (n *Node) tellSettings(ctx context.Context, _ profile) (profile, error) {
	settings := maps.Clone(n.set.Shared)
	if data, err := n.server.Serving(ctx); err == nil && settings != nil && data.Auth().Enabled() {
		settings[clusterspec.NeedsLogin] = "true"
	}
	return profile{Settings: settings}, nil
}

func (n *Node) describe(ctx context.Context, caller profile) (profile, error) {
	own := n.rivals.profile(ctx)
	n.rivals.calledBy(caller, own)
	listed, isMember := (raftlog.Members{Members: own.Members}).Member(caller.ID)
	if isMember && !own.otherCluster(caller) && !overlap(listed.PeerURLs, caller.claimed()) {
		n.relocator.hint(caller.claimed())
	}
	return own, nil
}

func (n *Node) profile() profile {
	log := n.newest()
	p := profile{PeerURLs: n.self.PeerURLs, Cluster: n.id.Cluster, ID: n.id.Node, Members: log.Members().Members}
	if leader := log.Status().Leader; hasLeader(n, leader) {
		p.Leader = leader
	}
	if self, ok := log.Members().Member(n.id.Node); ok {
		p.PeerURLs = self.PeerURLs
	}
	p.Process, p.History, p.KnowsNonvoters = n.process, n.History(), true
	p.Ready, p.Size = n.WaitsFor() == "", n.set.ClusterSize
	detours := n.relocator.current()
	p.MovedTo, p.Callers = detours[p.ID], detours.addresses()
	return p
}

// History tells apart clusters that were founded with the same settings. It is 0 while unknown.
func (n *Node) History() uint64 {
	if history, certain := n.newest().DataID(n.id.Cluster); certain {
		return history
	}
	return 0
}

// addNewcomer adds a learner. It first removes a member with the same peer URL: that is the
// newcomer's former self, which has lost its disk, and whose ID must never vote again.
func (n *Node) addNewcomer(ctx context.Context, p profile) (profile, error) {
	urls, err := normalPeerURLs(p.PeerURLs)
	if err != nil {
		return profile{}, err
	}
	n.admitting.Lock()
	defer n.admitting.Unlock()
	// The call back shows that the cluster can reach the newcomer, and that no running member is
	// removed because a second machine claims its URL.
	for _, u := range urls {
		switch there, err := n.callAny(ctx, []string{u}, methodDescribe, profile{}); {
		case err != nil:
			return profile{}, fmt.Errorf("it cannot reach this node: check the firewall and --initial-advertise-peer-urls: %w", err)
		case there.Process != p.Process || p.Process == "":
			return profile{}, fmt.Errorf("another node answers at %s: set --initial-advertise-peer-urls to this node's own address", u)
		}
	}
	log := n.newest()
	if _, err := log.Head(ctx); err != nil { // a majority confirms the members, without the former self
		return profile{}, err
	}
	// The ID depends on the process, so a repeated request changes nothing.
	learner := clusterspec.Member{ID: clusterspec.HashID(p.Process), PeerURLs: urls, Learner: true}
	if _, added := log.Members().Member(learner.ID); !added {
		if learner.Nonvoter, err = n.departures.readmit(ctx, p, learner); err != nil {
			return profile{}, err
		}
		if err := n.removeFormer(ctx, learner); err != nil {
			return profile{}, err
		}
		if err := log.AddMember(ctx, learner); err != nil {
			return profile{}, err
		}
	}
	return profile{Cluster: n.id.Cluster, ID: learner.ID, Members: log.Members().Members}, nil
}

// promoteNewcomer gives a learner that has caught up its vote.
func (n *Node) promoteNewcomer(ctx context.Context, p profile) (profile, error) {
	if !n.cfg.Actions.Allowed(jobs.PromoteLearner) {
		return profile{}, fmt.Errorf("--disable-actions has promote_learner: run etcdctl member promote %x", p.ID)
	}
	if err := n.PromoteMember(ctx, p.ID); err != nil {
		return profile{}, err
	}
	n.cfg.Actions.Took(jobs.PromoteLearner, n.log, fmt.Sprintf("member %x has joined and caught up: it now has its vote", p.ID))
	return profile{}, nil
}

// removeFormer removes the member that learner replaces, unless learner could not be added then.
func (n *Node) removeFormer(ctx context.Context, learner clusterspec.Member) error {
	var former []clusterspec.Member
	for _, m := range n.newest().Members().Members {
		switch {
		case sharePeerURL(m.PeerURLs, learner.PeerURLs):
			former = append(former, m)
		case m.Learner && !m.Nonvoter:
			return fmt.Errorf("nodes join one at a time, and %v is still a learner: if it is permanently gone, remove member %x", m.PeerURLs, m.ID)
		}
	}
	if len(former) == 0 {
		return n.checkDeadVoters(ctx)
	}
	if !n.cfg.Actions.Allowed(jobs.ReplaceMember) {
		return fmt.Errorf("member %x has this address, and --disable-actions has replace_member: run keelson member remove %[1]x on a member",
			former[0].ID)
	}
	for _, m := range former {
		if err := n.removeMember(ctx, m.ID); err != nil {
			return fmt.Errorf("removing the former member %x: %w", m.ID, err)
		}
		evidence := fmt.Sprintf("member %x has come back without its data: replacing it", m.ID)
		n.cfg.Actions.Took(jobs.ReplaceMember, n.log.WithField("peer-urls", m.PeerURLs), evidence)
	}
	return nil
}

// checkDeadVoters lets a newcomer wait while voters that are down would pile up. It asks them,
// because the connection to a machine that was switched off lasts for a while.
func (n *Node) checkDeadVoters(ctx context.Context) error {
	voters := n.voters()
	if n.set.AnyReconfig || !clusterspec.PilesUp(len(voters), len(voters)) {
		return nil
	}
	others := without(voters, n.id.Node)
	seen := sight(ctx, n, memberAddresses(others), profile{})
	// An empty node at a member's address is about to replace it.
	down := slices.DeleteFunc(others, func(m clusterspec.Member) bool { return seen.has(m.ID, m.PeerURLs) || seen.has(0, m.PeerURLs) })
	if !clusterspec.PilesUp(len(voters), len(down)) {
		return nil
	}
	return fmt.Errorf("%s is down, and still has a vote: start it, or if it is gone for good, run keelson member remove %x on a member",
		down[0].Name, down[0].ID)
}
