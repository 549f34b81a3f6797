package cluster

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// The time between the checks of watchRivals, which are rare in a cluster that is complete.
const (
	rivalPause     = 5 * time.Second
	rareRivalPause = time.Minute
)

// joinHandlers are a member's side of --join.
func (n *Node) joinHandlers() map[string]func(context.Context, profile) (profile, error) {
	return map[string]func(context.Context, profile) (profile, error){
		methodDescribe: func(context.Context, profile) (profile, error) { return n.profile(), nil },
		methodAdd:      n.addNewcomer,
		methodPromote: func(ctx context.Context, p profile) (profile, error) {
			return profile{}, n.PromoteMember(ctx, p.ID)
		},
	}
}

func (n *Node) profile() profile {
	log := n.newest()
	p := profile{PeerURLs: n.self.PeerURLs, Cluster: n.id.Cluster, ID: n.id.Node, Leader: log.Status().Leader, Members: log.Members().Members}
	if self, ok := log.Members().Member(n.id.Node); ok {
		p.PeerURLs = self.PeerURLs
	}
	p.History = n.History()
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
	learner := raftlog.Member{ID: clusterspec.HashID(p.Process), PeerURLs: urls, Learner: true}
	if _, added := log.Members().Member(learner.ID); !added {
		if err := n.removeFormer(ctx, learner); err != nil {
			return profile{}, err
		}
		if err := log.AddMember(ctx, learner); err != nil {
			return profile{}, err
		}
	}
	return profile{Cluster: n.id.Cluster, ID: learner.ID, Members: log.Members().Members}, nil
}

// removeFormer removes the member that learner replaces, unless learner could not be added then.
func (n *Node) removeFormer(ctx context.Context, learner raftlog.Member) error {
	var former []raftlog.Member
	for _, m := range n.newest().Members().Members {
		switch {
		case sharePeerURL(m.PeerURLs, learner.PeerURLs):
			former = append(former, m)
		case m.Learner:
			return fmt.Errorf("nodes join one at a time, and %v is still a learner: if it is permanently gone, remove member %x", m.PeerURLs, m.ID)
		}
	}
	for _, m := range former {
		if err := n.removeMember(ctx, m.ID); err != nil {
			return fmt.Errorf("removing the former member %x: %w", m.ID, err)
		}
		n.log.WithField("peer-urls", m.PeerURLs).Warnf("member %x has come back without its data: replacing it", m.ID)
	}
	return nil
}

// sharePeerURL reports whether a and b have a URL in common. An IPv6 address has many spellings, and a host name has any case.
func sharePeerURL(a, b []string) bool {
	canonical := func(u string) string {
		scheme, address, _ := strings.Cut(u, "://")
		if scheme != "http" && scheme != "https" {
			return u
		}
		if ip, err := netip.ParseAddrPort(address); err == nil {
			return scheme + "://" + ip.String()
		}
		return strings.ToLower(u)
	}
	return slices.ContainsFunc(a, func(u string) bool {
		return slices.ContainsFunc(b, func(v string) bool { return canonical(u) == canonical(v) })
	})
}

// becomeVoter has the leader promote this node, which has caught up.
func (n *Node) becomeVoter(ctx context.Context) {
	_ = n.retry(ctx, func() error { // fails only when ctx ends
		log := n.newest()
		if self, _ := log.Members().Member(n.id.Node); !self.Learner {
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

// watchRivals notices that --join leads to another cluster, as when the flag was forgotten at the
// first start. A node that has never had other members then stops, unless the other cluster may be the
// mistake: with --cluster-size, a node that has writes was not told to give way. Any other node only
// reports it.
func (n *Node) watchRivals(ctx context.Context) error {
	for {
		own, found := n.profile(), n.survey(ctx, addresses(n.set.Join), profile{}).members
		pause := rivalPause
		isRival := func(p profile) bool { return own.otherCluster(p) || !n.alwaysAlone() && own.splitFrom(p) }
		switch at := slices.IndexFunc(found, isRival); {
		case at < 0:
			n.rival.Store(nil)
			if !n.alwaysAlone() && n.WaitsFor() == "" && len(own.Members) >= n.set.ClusterSize {
				pause = rareRivalPause
			}
		case n.alwaysAlone() && (!n.set.mayFound() || n.unwritten(ctx)):
			return fmt.Errorf("%w (this node is a cluster of one, and %s belongs to another)", n.errOwnData(), found[at])
		case n.rival.Swap(&found[at]) == nil:
			n.log.Errorf("--join leads to %s, which belongs to another cluster; this node stays in its own: correct --join, or stop the wrong cluster", found[at])
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(pause):
		}
	}
}

func (n *Node) unwritten(ctx context.Context) bool {
	head, err := n.newest().Head(ctx)
	return err == nil && head == 0
}

// publishedName is the node's name. A default name that another member has gives way to the
// address: machines that were installed from one image often share a host name.
func (n *Node) publishedName(self raftlog.Member) string {
	taken := func(m raftlog.Member) bool { return m.ID != self.ID && m.Name == n.self.Name }
	if own := addresses(self.PeerURLs); n.set.hostNamed && len(own) > 0 && slices.ContainsFunc(n.newest().Members().Members, taken) {
		return own[0]
	}
	return n.self.Name
}
