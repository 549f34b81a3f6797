package cluster

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/net/dialing"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// Members find each other at new addresses in three steps:
//
//	announce  a node that holds its seat, and is not at its listed URLs, says where it is
//	detour    each node that finds it only there connects to it there, so they can elect a leader
//	update    the leader corrects the member list, which ends the detours

const searchPause = time.Second

// detours are the URLs of members that are not where the member list says, by ID.
type detours map[uint64][]string

// relocator knows where this node reaches the members, and whether the node itself has moved.
type relocator struct {
	node      *Node
	seated    atomic.Bool              // the data directory is not a copy; see package memberfile
	movedFrom atomic.Pointer[[]string] // this member's peer URLs at the start, if it was not found there

	mu      sync.Mutex
	members raftlog.Members // mu; of the last connect
	detours detours         // mu; replaced, never changed
	hints   []string        // mu; addresses that members have announced since the last search
	hinted  chan struct{}   // has room for one
}

func newRelocator(n *Node) *relocator {
	return &relocator{node: n, hinted: make(chan struct{}, 1)}
}

func (r *relocator) current() detours {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.detours
}

func (r *relocator) hint(peerURLs []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(peerURLs) == 0 || len(r.hints) > maxCallers {
		return
	}
	r.hints = append(r.hints, addresses(peerURLs)...)
	select {
	case r.hinted <- struct{}{}:
	default:
	}
}

func (r *relocator) takeHints() (hints []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	hints, r.hints = r.hints, nil
	return hints
}

func (d detours) urlsOf(m clusterspec.Member) []string {
	if urls := d[m.ID]; urls != nil {
		return urls
	}
	return m.PeerURLs
}

func (d detours) addresses() []string {
	return addresses(slices.Concat(slices.Collect(maps.Values(d))...))
}

// run searches while this node starts, while it has detours, and when another announces a move.
func (r *relocator) run(ctx context.Context) {
	n := r.node
	// Once it is settled, a difference means that the operator has changed the list for a coming move.
	settled := false
	for jobs.Sleep(ctx, searchPause) {
		ready := n.WaitsFor() == ""
		listed, _ := n.newest().Members().Member(n.id.Node)
		if ready && n.isSelf(listed) {
			settled = true
		}
		if settled && len(r.current()) == 0 {
			select {
			case <-r.hinted:
			case <-ctx.Done():
				return
			}
		}
		if found := r.search(ctx, r.seated.Load() && !settled); ready && found[n.id.Node] == nil {
			settled = true
		}
	}
}

// search is one round of run.
func (r *relocator) search(ctx context.Context, mayAnnounce bool) detours {
	n := r.node
	own := n.profile()
	targets := slices.Concat(addresses(n.set.Join), memberAddresses(own.Members), own.Callers, r.takeHints())
	seen := sight(ctx, n, targets, own).of(own)
	found := seen.detours(without(own.Members, own.ID))
	if mayAnnounce && !overlap(own.PeerURLs, n.self.PeerURLs) && !seen.has(own.ID, own.PeerURLs) {
		found[own.ID] = n.self.PeerURLs
	}
	r.useDetours(found)
	if log := n.newest(); log.Status().Leads && n.cfg.Actions.Allowed(jobs.NewAddress) {
		updating, cancel := context.WithTimeout(ctx, joinTimeout)
		defer cancel()
		for _, m := range seen.updates(own, found, n.urlOf) {
			if err := log.UpdateMember(updating, m.ID, m.PeerURLs); err != nil {
				n.log.WithError(err).Warn("cannot record a member's new address; trying again")
				break
			}
			evidence := fmt.Sprintf("member %x answers at %s, and not at its listed address: the member list now has the new one",
				m.ID, strings.Join(m.PeerURLs, ","))
			n.cfg.Actions.Took(jobs.NewAddress, n.log, evidence)
		}
	}
	return found
}

func (r *relocator) useDetours(found detours) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !maps.EqualFunc(found, r.detours, slices.Equal) {
		r.detours = found
		r.route()
	}
}

// useMembers follows a change of the member list.
func (r *relocator) useMembers(ms raftlog.Members) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.members = ms
	r.route()
	r.recordSeat()
}

// route points the transport at the members. The caller holds r.mu.
func (r *relocator) route() {
	n := r.node
	if self, ok := r.members.Member(n.id.Node); ok {
		n.peers.Advertise(addresses(r.detours.urlsOf(self))...)
	}
	for _, m := range without(r.members.Members, n.id.Node) {
		for _, url := range m.PeerURLs {
			n.neighbors.announce(n.host, url)
		}
		if err := n.peers.Set(m.ID, addresses(r.detours.urlsOf(m))...); err != nil {
			n.log.WithError(err).Error("a node has a peer URL that cannot be used")
		}
	}
	for _, id := range r.members.Removed {
		n.peers.Remove(id)
	}
}

// sightings are the answers of a search. Their methods are pure.
type sightings []description

// sight asks the nodes at targets, and at every address that their answers name.
func sight(ctx context.Context, n *Node, targets []string, self profile) sightings {
	return crawl(targets, byAddress, func(target string) (_ description, more []string) {
		asking, cancel := dialing.WithTimeout(ctx, probeTimeout, target)
		defer cancel()
		nodes, err := n.describeAll(asking, target, self)
		for _, p := range nodes {
			more = slices.Concat(more, p.Callers, memberAddresses(p.Members))
		}
		return description{target, nodes, err}, more
	})
}

// of keeps the answers from the cluster of own.
func (all sightings) of(own profile) (kept sightings) {
	for _, d := range all {
		d.nodes = slices.DeleteFunc(slices.Clone(d.nodes), own.otherCluster)
		kept = append(kept, d)
	}
	return kept
}

func (all sightings) nodes() (nodes []profile) {
	for _, d := range all {
		nodes = append(nodes, d.nodes...)
	}
	return nodes
}

// has reports whether member id has answered at one of these URLs.
func (all sightings) has(id uint64, peerURLs []string) bool {
	return slices.ContainsFunc(all, func(d description) bool {
		return slices.Contains(addresses(peerURLs), d.address) && slices.ContainsFunc(d.nodes, func(p profile) bool { return p.ID == id })
	})
}

// detours finds the members that answer only at other URLs, which they claim themselves.
// A copy claims the URLs of its original, and two different claims cancel each other.
func (all sightings) detours(members []clusterspec.Member) detours {
	found := detours{}
	for _, m := range members {
		var claims [][]string
		for _, p := range all.nodes() {
			if p.ID == m.ID && all.has(m.ID, p.claimed()) {
				claims = append(claims, p.claimed())
			}
		}
		if claims = slices.CompactFunc(claims, slices.Equal); len(claims) == 1 && !all.has(m.ID, m.PeerURLs) {
			found[m.ID] = claims[0]
		}
	}
	return found
}

// updates returns the changes that a leader makes to its member list, in order. Two members cannot have one
// URL, so a moved member whose listed URL another has taken first gets an unusable one.
func (all sightings) updates(leader profile, found detours, urlOf func(address string) string) (changes []clusterspec.Member) {
	isConfirmed := func(m clusterspec.Member) bool {
		alone := len(leader.Members) == 1
		return found[m.ID] != nil && slices.ContainsFunc(all.nodes(), func(p profile) bool {
			if m.ID == leader.ID && !alone { // behind NAT, a node may be the only one that misses itself
				return p.ID != m.ID && overlap(p.Callers, addresses(found[m.ID]))
			}
			return p.ID == m.ID && slices.Equal(p.MovedTo, found[m.ID])
		})
	}
	list := slices.Clone(leader.Members)
	change := func(i int, urls []string) {
		list[i].PeerURLs = urls
		changes = append(changes, list[i])
	}
	for i, m := range leader.Members {
		holder := slices.IndexFunc(list, func(o clusterspec.Member) bool { return sharePeerURL(o.PeerURLs, found[m.ID]) })
		switch {
		case !isConfirmed(m):
		case holder < 0:
			change(i, found[m.ID])
		case isConfirmed(list[holder]):
			change(holder, []string{urlOf(fmt.Sprintf("%x.invalid:2380", list[holder].ID))})
			change(i, found[m.ID])
		}
	}
	return changes
}
