// Package departure follows the Kubernetes Nodes of the members, so that deleting its Node is enough to retire a machine.
//
// The leader records in the store which control plane Node each member has. Only the deletion of that
// Node counts: a member that never had one, or is merely offline, is never removed. A deleted Node is no
// proof that its machine is gone, so each step can be undone:
//
//	the member    the leader                                         undone
//	runs          makes it a standby, if its vote is a risk          when its Node is back
//	is down       removes it, and keeps the record of the reason     when its node starts again (return.go)
package departure

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/format/kubemeta"
)

const (
	linkPrefix  = ".keelson/nodes/" // followed by a member's ID
	nodePrefix  = "/registry/minions/"
	leasePrefix = "/registry/leases/kube-node-lease/"

	// Interval is the time between the calls of Tracker.Step.
	Interval = time.Second

	noteTime = 24 * time.Hour

	// maxRemoved is how many links of removed members are kept. They do not expire, because a machine may be off for months.
	maxRemoved = 32
)

// ErrOlder is for Cluster.Apply to return if a member's version knows no standbys.
var ErrOlder = errors.New("a member has an older keelson")

// link is the stored fact that a member has had a Node. Fields may be added, but not changed.
type link struct {
	Node     string    `json:"node"`
	Removed  time.Time `json:"removed,omitzero"`  // when the leader decided to remove the member
	Rejoined time.Time `json:"rejoined,omitzero"` // when the member took the place of its removed self
}

// Reader is a member's data.
type Reader interface {
	Range(context.Context, *pb.RangeRequest) (*pb.RangeResponse, error)
}

// Store is the leader's data.
type Store interface {
	Reader
	Revision() (current, compacted int64)
	Put(context.Context, *pb.PutRequest) (*pb.PutResponse, error)
	DeleteRange(context.Context, *pb.DeleteRangeRequest) (*pb.DeleteRangeResponse, error)
}

// Cluster is the leader's view of the members.
type Cluster struct {
	Members   []clusterspec.Member
	Leader    uint64
	Witnesses int
	Ignores   bool // a deleted Node has no consequence
	IsDown    func(id uint64) bool
	Apply     func(context.Context, Change) error
}

// Change is a change of the members.
type Change struct {
	Verb     Verb
	ID       uint64
	Evidence string // a sentence without a period
}

// evidence has the formats of Change.Evidence, for the member's ID and its Node.
var evidence = map[Verb]string{
	Remove:  "member %x was removed, because its Kubernetes Node %s was deleted and it is down",
	Demote:  "member %x serves without a vote, because its Kubernetes Node %s was deleted",
	Promote: "member %x has its vote again, because its Kubernetes Node %s is back or the cluster is safer with that vote",
}

// Tracker follows the Nodes for one term of a leader. The zero value is ready.
type Tracker struct {
	members map[uint64]*tracked
	facts   map[int64]kubemeta.Node // by the revision of a Node's current version
}

type tracked struct {
	seen          int64 // the revision at which this leader first saw the member
	deleted, down stopwatch
}

// stopwatch counts steps, so that a stall of the leader does not count.
type stopwatch struct{ steps int }

func (s *stopwatch) step(runs bool) time.Duration {
	s.steps++
	if !runs {
		s.steps = 0
	}
	return time.Duration(s.steps) * Interval
}

// Step updates the links, and makes at most one change. It returns the notes for keelson status.
func (t *Tracker) Step(ctx context.Context, st Store, c Cluster) (notes []string, _ error) {
	nodes, err := list(ctx, st, nodePrefix, true)
	if err != nil {
		return nil, err
	}
	stored, err := readLinks(ctx, st)
	if err != nil {
		return nil, err
	}
	links := maps.Clone(stored)
	members, err := t.observe(ctx, st, c, nodes, links)
	if err != nil {
		return nil, err
	}
	tidy(links, members)
	notes = describe(links, members)
	verb, id := next(members, c.Witnesses)
	recordRemoval(links, members, verb, id)
	if err := writeLinks(ctx, st, stored, links); err != nil || id == 0 {
		return notes, err
	}
	err = c.Apply(ctx, Change{verb, id, fmt.Sprintf(evidence[verb], id, links[id].Node)})
	if errors.Is(err, ErrOlder) {
		notes = append(notes, fmt.Sprintf("Member %x keeps its vote until all members are upgraded. "+
			"Before you switch its machine off, run keelson member remove %[1]x.", id))
	}
	return notes, err
}

// recordRemoval precedes the removal, so that the node can always learn the reason. It withdraws
// the record of a removal that has failed, or a later one by a person would count as keelson's.
func recordRemoval(links map[uint64]link, members []member, verb Verb, id uint64) {
	for _, m := range members {
		l, linked := links[m.id]
		chosen := verb == Remove && m.id == id
		inFlight := m.down > 0 && m.down < restartTime // a previous leader's removal may yet be applied
		switch {
		case !linked:
			continue
		case chosen && l.Removed.IsZero():
			l.Removed = time.Now()
		case !chosen && !inFlight:
			l.Removed = time.Time{}
		}
		links[m.id] = l
	}
}

// observe adds the links of members that have got a Node.
func (t *Tracker) observe(ctx context.Context, st Store, c Cluster, nodes keys, links map[uint64]link) (members []member, err error) {
	if t.members == nil {
		t.members = map[uint64]*tracked{}
	}
	for _, m := range c.Members {
		if t.members[m.ID] == nil {
			revision, _ := st.Revision()
			t.members[m.ID] = &tracked{seen: revision}
		}
		l, linked := links[m.ID]
		name := l.Node
		if nodes[name] == nil {
			if name, err = t.findNode(ctx, st, m, nodes); err != nil {
				return nil, err
			}
		}
		v := member{id: m.ID, votes: !m.Learner, standby: m.Standby, leads: m.ID == c.Leader, started: started(m), hasNode: name != ""}
		if v.hasNode {
			l.Node = name
			links[m.ID] = l
		}
		v.gone = linked && !v.hasNode && !c.Ignores
		v.deleted = t.members[m.ID].deleted.step(v.gone)
		v.down = t.members[m.ID].down.step(c.IsDown(m.ID))
		members = append(members, v)
	}
	return members, nil
}

// findNode returns the name of m's Node, or "" unless there is exactly one.
func (t *Tracker) findNode(ctx context.Context, st Store, m clusterspec.Member, nodes keys) (string, error) {
	known := t.facts
	t.facts = map[int64]kubemeta.Node{}
	var found []string
	for name, kv := range nodes {
		facts, cached := known[kv.ModRevision]
		if !cached {
			node, err := get(ctx, st, nodePrefix+name)
			if err != nil {
				return "", err
			}
			facts = kubemeta.ReadNode(node.GetValue())
		}
		t.facts[kv.ModRevision] = facts
		if !runsOn(m, name, facts) {
			continue
		}
		// A reinstalled machine must not be tied to its predecessor's Node, whose kubelet is gone.
		lease, err := get(ctx, st, leasePrefix+name)
		if err != nil {
			return "", err
		}
		if lease == nil || lease.ModRevision > t.members[m.ID].seen {
			found = append(found, name)
		}
	}
	if len(found) != 1 {
		return "", nil
	}
	return found[0], nil
}

// tidy drops the links that no longer mean anything.
func tidy(links map[uint64]link, members []member) {
	var removed []uint64
	for id, l := range links {
		hasSameNode := func(m member) bool { return m.started && links[m.id].Node == l.Node }
		i := slices.IndexFunc(members, func(m member) bool { return m.id == id })
		switch {
		case i >= 0 && members[i].votes && allDeleted(members):
			delete(links, id)
		case i >= 0:
		case l.Removed.IsZero(), slices.ContainsFunc(members, hasSameNode): // a person has removed it, or it has a successor
			delete(links, id)
		default:
			removed = append(removed, id)
		}
	}
	slices.SortFunc(removed, func(a, b uint64) int { return links[b].Removed.Compare(links[a].Removed) })
	for _, id := range removed[min(len(removed), maxRemoved):] {
		delete(links, id)
	}
}

// describe returns the notes on the links whose Node is gone, or has been lately.
func describe(links map[uint64]link, members []member) (notes []string) {
	for _, id := range slices.Sorted(maps.Keys(links)) {
		l := links[id]
		i := slices.IndexFunc(members, func(m member) bool { return m.id == id })
		if time.Since(l.Rejoined) < noteTime && i >= 0 {
			notes = append(notes, fmt.Sprintf("Member %x has rejoined: its Node %s was deleted while it was down.", id, l.Node))
		}
		switch {
		case i < 0 && time.Since(l.Removed) < noteTime:
			notes = append(notes, fmt.Sprintf("Member %x was removed, because its Node %s was deleted. "+
				"It rejoins if it starts again, unless you run keelson member remove %[1]x.", id, l.Node))
		case i < 0 || !members[i].gone:
		case members[i].standby:
			notes = append(notes, fmt.Sprintf("The Node %s was deleted, so its member serves without a vote until the Node is back, "+
				"and is removed when it stops.", l.Node))
		default:
			notes = append(notes, fmt.Sprintf("The Node %s was deleted, so its member is removed when it stops.", l.Node))
		}
	}
	return notes
}

// keys are indexed by what follows their prefix.
type keys map[string]*mvccpb.KeyValue

func list(ctx context.Context, st Reader, prefix string, keysOnly bool) (keys, error) {
	end := strings.TrimSuffix(prefix, "/") + "0"
	got, err := st.Range(ctx, &pb.RangeRequest{Key: []byte(prefix), RangeEnd: []byte(end), KeysOnly: keysOnly, Serializable: true})
	all := keys{}
	for _, kv := range got.GetKvs() {
		all[string(kv.Key[len(prefix):])] = kv
	}
	return all, err
}

// get returns nil if the key does not exist.
func get(ctx context.Context, st Store, key string) (*mvccpb.KeyValue, error) {
	got, err := st.Range(ctx, &pb.RangeRequest{Key: []byte(key), Serializable: true})
	if len(got.GetKvs()) == 0 {
		return nil, err
	}
	return got.Kvs[0], err
}

func readLinks(ctx context.Context, st Reader) (map[uint64]link, error) {
	stored, err := list(ctx, st, linkPrefix, false)
	links := map[uint64]link{}
	for name, kv := range stored {
		var l link
		if id, err := strconv.ParseUint(name, 16, 64); err == nil && json.Unmarshal(kv.Value, &l) == nil && l.Node != "" {
			links[id] = l
		}
	}
	return links, err
}

func writeLinks(ctx context.Context, st Store, stored, links map[uint64]link) error {
	key := func(id uint64) []byte { return strconv.AppendUint([]byte(linkPrefix), id, 16) }
	for id := range stored {
		if _, kept := links[id]; kept {
			continue
		}
		if _, err := st.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: key(id)}); err != nil {
			return err
		}
	}
	for id, l := range links {
		if l == stored[id] {
			continue
		}
		value, err := json.Marshal(l)
		if err != nil {
			return err
		}
		if _, err := st.Put(ctx, &pb.PutRequest{Key: key(id), Value: value}); err != nil {
			return err
		}
	}
	return nil
}
