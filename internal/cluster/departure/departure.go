// Package departure follows the Kubernetes Nodes of the members, so that deleting its Node is enough to retire a machine.
//
// The leader records in the store which control plane Node each member has. Only the deletion of that Node counts. A member
// that runs becomes a nonvoter if its vote is a risk, and one that is down is removed. A deleted Node is no proof that its
// machine is gone, so that machine gets its place and its vote back, but only while the cluster has fewer voters than its
// size. A removed member's claim ends for good once the cluster is complete without it, or a person declares it gone.
package departure

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/kube/kubemeta"
)

const (
	nodePrefix  = "/registry/minions/"
	leasePrefix = "/registry/leases/kube-node-lease/"

	// Interval is the time between the calls of Tracker.Step.
	Interval = time.Second

	noteTime = 24 * time.Hour

	// maxFormer is how many links of former members are kept. They do not expire, because a machine may be off for months.
	maxFormer = 32
)

// Cluster is a view of the members. Only Tracker.Step needs the last three fields.
type Cluster struct {
	Members   []clusterspec.Member
	Sizes     func() []int // the --cluster-size of each node that has one
	Witnesses int

	Leader  uint64
	Ignores bool // a deleted Node has no consequence
	IsDown  func(id uint64) bool
}

// Outcome is the result of a step.
type Outcome struct {
	Verb     Verb // empty if the members stay as they are
	ID       uint64
	Evidence string // a sentence without a period

	Notes  []string // for keelson status
	Newest []uint64 // the members that have a Node, from the last that has joined to the first
}

// Tracker follows the Nodes for one term of a leader. The zero value is ready.
type Tracker struct {
	members  map[uint64]member
	nodes    map[string]node // by name
	revision int64           // of nodes
}

type node struct {
	kubemeta.Node
	ips     []string
	created int64
}

// Step updates the links, and returns the change of the members that is to follow.
func (t *Tracker) Step(ctx context.Context, kv KV, c Cluster) (o Outcome, _ error) {
	if err := t.readNodes(ctx, kv); err != nil {
		return o, err
	}
	links, err := Read(ctx, kv)
	if err != nil {
		return o, err
	}
	if err := t.observe(ctx, kv, c, links); err != nil {
		return o, err
	}
	members := slices.SortedFunc(maps.Values(t.members), func(a, b member) int { return cmp.Compare(a.ID, b.ID) })
	o.Verb, o.ID = next(members, len(links.Claims(c.Members)), c)
	o.Evidence = fmt.Sprintf(string(o.Verb), o.ID, links[o.ID].Node)
	for i, id := range links.newestFirst() {
		l := links[id]
		m, isMember := t.members[id]
		switch {
		case !isMember && links.MayReturn(id) && c.isComplete(count(members, member.votes)):
			l.Removed, l.Replaced = time.Time{}, time.Now()
		case !isMember:
		case o.Verb == Remove && o.ID == id: // before the removal, so that the node can always learn the reason
			l.Removed = cmp.Or(l.Removed, time.Now())
		case m.votes() && allDeleted(members):
			l.Node, l.IPs, l.Removed = "", nil, time.Time{}
		case m.down == 0 || m.down >= restartTime: // a removal has failed, and a later one by a person must not count as keelson's
			l.Removed = time.Time{}
		}
		if isMember {
			o.Newest = append(o.Newest, id)
		}
		isObsolete := i >= len(o.Newest)+maxFormer || links.MayReturn(id) && links.hasSuccessor(id, c)
		if !isMember && isObsolete {
			drop := &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: l.stored.Key}}
			_, _ = kv(ctx, &pb.TxnRequest{Success: []*pb.RequestOp{{Request: drop}}}) // the next step tries again
			continue
		}
		if err := l.write(ctx, kv, id); err != nil {
			return Outcome{}, err
		}
		if note := l.describe(id, m); note != "" {
			o.Notes = append(o.Notes, note)
		}
	}
	return o, nil
}

// readNodes reads only the Nodes that have changed.
func (t *Tracker) readNodes(ctx context.Context, kv KV) error {
	listed, err := kv.read(ctx, below(nodePrefix, true))
	if err != nil {
		return err
	}
	nodes := map[string]node{}
	for _, key := range listed.Kvs {
		name := string(key.Key[len(nodePrefix):])
		n := t.nodes[name]
		if key.ModRevision > t.revision {
			got, err := kv.read(ctx, &pb.RangeRequest{Key: key.Key, Revision: listed.Header.Revision})
			if err != nil {
				return err
			}
			n = node{Node: kubemeta.ReadNode(got.Kvs[0].Value), created: key.CreateRevision}
			n.ips = slices.DeleteFunc(slices.Clone(n.Addresses), func(address string) bool { return net.ParseIP(address) == nil })
		}
		nodes[name] = n
	}
	t.nodes, t.revision = nodes, listed.Header.Revision
	return nil
}

// observe updates t.members, and the links of those that have a Node.
func (t *Tracker) observe(ctx context.Context, kv KV, c Cluster, links Links) error {
	members := map[uint64]member{}
	for _, m := range c.Members {
		before, l := t.members[m.ID], links[m.ID]
		v := member{Member: m, seen: cmp.Or(before.seen, t.revision), returns: m.Nonvoter && l.isBack()}
		name, err := t.findNode(ctx, kv, m, l, v.seen)
		if err != nil {
			return err
		}
		if v.hasNode = name != ""; v.hasNode {
			l.Node, l.Created, l.IPs = name, t.nodes[name].created, t.nodes[name].ips
		} else if l.Node != "" && !c.Ignores {
			v.deleted = before.deleted + Interval
		}
		if l.Node != "" {
			l.Name, l.PeerURLs = m.Name, m.PeerURLs
			links[m.ID] = l
		}
		if c.IsDown(m.ID) {
			v.down = before.down + Interval
		}
		members[m.ID] = v
	}
	t.members = members
	return nil
}

// findNode returns the name of m's Node, or "" unless there is exactly one.
func (t *Tracker) findNode(ctx context.Context, kv KV, m clusterspec.Member, l link, seen int64) (string, error) {
	if n, exists := t.nodes[l.Node]; exists && l.isNode(m, l.Node, n) {
		return l.Node, nil
	}
	var found []string
	for name, n := range t.nodes {
		if !n.ControlPlane || !l.isNode(m, name, n) {
			continue
		}
		// A reinstalled machine must not be tied to its predecessor's Node, whose kubelet is gone.
		lease, err := kv.read(ctx, &pb.RangeRequest{Key: []byte(leasePrefix + name)})
		if err != nil {
			return "", err
		}
		if len(lease.Kvs) == 0 || lease.Kvs[0].ModRevision > seen {
			found = append(found, name)
		}
	}
	if len(found) != 1 {
		return "", nil
	}
	return found[0], nil
}

// describe returns the note on a link whose Node is gone, or has been lately. m is zero for a former member.
func (l link) describe(id uint64, m member) (note string) {
	if m.ID != 0 && l.isBack() {
		note = fmt.Sprintf("Member %x has rejoined: its Node %s was deleted while it was down. ", id, l.Node)
	}
	switch removed := fmt.Sprintf("Member %x was removed, because its Node %s was deleted. ", id, l.Node); {
	case m.ID == 0 && time.Since(l.Removed) < noteTime:
		note = removed + fmt.Sprintf("It rejoins if it starts while its place is free, unless you run keelson member remove %x.", id)
	case m.ID == 0 && time.Since(l.Replaced) < noteTime:
		note = removed + "It stays out, because another machine has taken its place."
	case m.deleted > 0 && m.Nonvoter:
		note += fmt.Sprintf("The Node %s was deleted, so its member serves without a vote, and is removed when it stops.", l.Node)
	case m.Nonvoter:
		note += fmt.Sprintf("Member %x gets its vote back once the cluster has fewer voters than its size.", id)
	case m.deleted > 0:
		note += fmt.Sprintf("The Node %s was deleted, so its member is removed when it stops.", l.Node)
	}
	return strings.TrimSpace(note)
}
