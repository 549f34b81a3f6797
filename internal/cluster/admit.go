package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/grpc"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/cluster/raftpeer"
	"github.com/keelson-io/keelson/internal/cluster/roster"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// serveJoin is a member's side of --join.
func (n *Node) serveJoin(s grpc.ServiceRegistrar) {
	methods := []grpc.MethodDesc{
		raftpeer.Method(methodDescribe, n.describe), raftpeer.Method(methodAdd, n.addNewcomer), raftpeer.Method(methodPromote, n.promoteNewcomer),
		raftpeer.Method(methodAsk, n.answerRemoved), raftpeer.Method(methodResize, n.resize),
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
	p.Format, p.Facts, p.Outage = roster.Format, n.facts, n.rivals.outage()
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
	p.PeerURLs = urls
	r, unlock, err := n.registrar.lock(ctx, func(m clusterspec.Member) bool { return sharePeerURL(m.PeerURLs, urls) })
	defer unlock()
	if err != nil {
		return profile{}, err
	}
	if r.Format > p.Format {
		return profile{}, errors.New("this node is an older keelson than the cluster's members, and must be upgraded")
	}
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
	id := clusterspec.HashID(p.Process)
	if _, added := log.Members().Member(id); !added {
		claim, refusal, err := n.judge(ctx, r, p)
		if err != nil || refusal.Refusal != "" {
			return refusal, err
		}
		if err := n.addLearner(ctx, r, id, p.applicant(), claim); err != nil {
			return profile{}, err
		}
	}
	return profile{Cluster: n.id.Cluster, ID: id, Members: log.Members().Members}, nil
}

func (p profile) applicant() roster.Applicant {
	return roster.Applicant{Facts: p.Facts, Name: p.Name, PeerURLs: p.PeerURLs, Former: p.Former, Invited: p.Invited, Listed: p.Listed}
}

// answerRemoved tells a removed node whether it may join again, before it sets its data aside.
func (n *Node) answerRemoved(ctx context.Context, p profile) (profile, error) {
	if _, err := n.newest().Head(ctx); err != nil {
		return profile{}, err
	}
	r, unlock, err := n.registrar.lock(ctx, nobody)
	defer unlock()
	if err != nil {
		return profile{}, err
	}
	_, refusal, err := n.judge(ctx, r, p)
	return refusal, err
}

// judge decides whether p may join, and records a refusal. claim is the record of a node that returns to its place.
func (n *Node) judge(ctx context.Context, r roster.Roster, p profile) (claim roster.Machine, refusal profile, _ error) {
	if !r.Exists() && p.Former != 0 {
		return claim, refusal, errors.New("the cluster decides that once all its members answer, and run this release")
	}
	claim, why := n.observe(r).Admit(p.applicant())
	if why == nil {
		return claim, refusal, nil
	}
	m := r.Recognize(p.applicant())
	hasOwnWrites := m.Diverged && p.Former != 0 // the operator may still undo the recovery there
	refusal = profile{ID: m.ID, Refusal: why.Error(), ForGood: m.IsGone() && !hasOwnWrites}
	return claim, refusal, n.newest().SetRoster(ctx, r.Refuse(m.ID))
}

// addLearner adds a node with a claim as a nonvoter: a retired machine that is switched on by accident must not become
// necessary for a majority.
func (n *Node) addLearner(ctx context.Context, r roster.Roster, id uint64, a roster.Applicant, claim roster.Machine) error {
	learner := clusterspec.Member{ID: id, PeerURLs: a.PeerURLs, Learner: true, Nonvoter: claim.ID != 0}
	former, err := n.findFormer(ctx, learner)
	if err != nil {
		return err
	}
	// The changes outlive the call. The peer port may end it as soon as the former member is gone, and would refuse the next one.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), changeTimeout)
	defer cancel()
	log := n.newest()
	for _, m := range former {
		a.Listed = a.Listed || r.Machine(m.ID).Listed
		if err := n.removeMember(ctx, m.ID, r.MakeWay(m.ID, a, claim)); err != nil {
			return fmt.Errorf("removing the former member %x: %w", m.ID, err)
		}
		r = log.Members().Roster
		evidence := fmt.Sprintf("member %x has come back without its data: replacing it", m.ID)
		n.cfg.Actions.Took(jobs.ReplaceMember, n.log.WithField("peer-urls", m.PeerURLs), evidence)
	}
	return log.AddLearner(ctx, learner, r.Add(id, a, claim))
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

// findFormer returns the members that learner replaces, or why it could not be added without them.
func (n *Node) findFormer(ctx context.Context, learner clusterspec.Member) (former []clusterspec.Member, _ error) {
	for _, m := range n.newest().Members().Members {
		switch {
		case sharePeerURL(m.PeerURLs, learner.PeerURLs):
			former = append(former, m)
		case m.Learner && !m.Nonvoter:
			return nil, fmt.Errorf("nodes join one at a time, and %v is still a learner: if it is permanently gone, remove member %x",
				m.PeerURLs, m.ID)
		}
	}
	if len(former) == 0 {
		return nil, n.checkDeadVoters(ctx)
	}
	if !n.cfg.Actions.Allowed(jobs.ReplaceMember) {
		return nil, fmt.Errorf("member %x has this address, and --disable-actions has replace_member: "+
			"run keelson member remove %[1]x on a member, and then keelson join here", former[0].ID)
	}
	return former, nil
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
