// Package departure removes a member once its Kubernetes Node has been deleted, as k3s does with etcd's members.
//
// The leader records in the store which control plane Node each member has. Only the deletion of that
// Node counts: a member that never had one, or is merely offline, is never removed.
package departure

import (
	"context"
	"encoding/json"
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
)

// link is the stored fact that a member has had a Node. Fields may be added, but not changed.
type link struct {
	Node    string    `json:"node"`
	Removed time.Time `json:"removed,omitzero"` // when the leader decided to remove the member
}

// Store is the leader's data.
type Store interface {
	Revision() (current, compacted int64)
	Range(context.Context, *pb.RangeRequest) (*pb.RangeResponse, error)
	Put(context.Context, *pb.PutRequest) (*pb.PutResponse, error)
	DeleteRange(context.Context, *pb.DeleteRangeRequest) (*pb.DeleteRangeResponse, error)
}

// Cluster is the leader's view of the members.
type Cluster struct {
	Voters    []clusterspec.Member
	Witnesses int
	IsDown    func(id uint64) bool
	Remove    func(ctx context.Context, id uint64) error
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

// Step updates the links, and removes at most one member. It returns the notes for keelson status.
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
	voters, err := t.observe(ctx, st, c, nodes, links)
	if err != nil {
		return nil, err
	}
	notes = tidy(links, voters)
	id := next(voters, c.Witnesses)
	if l, chosen := links[id]; chosen && l.Removed.IsZero() {
		links[id] = link{l.Node, time.Now()}
	}
	if err := writeLinks(ctx, st, stored, links); err != nil || id == 0 {
		return notes, err
	}
	return notes, c.Remove(ctx, id)
}

// observe adds the links of members that have got a Node.
func (t *Tracker) observe(ctx context.Context, st Store, c Cluster, nodes keys, links map[uint64]link) (voters []voter, err error) {
	if t.members == nil {
		t.members = map[uint64]*tracked{}
	}
	for _, m := range c.Voters {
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
		v := voter{id: m.ID, hasNode: name != ""}
		if v.hasNode {
			links[m.ID] = link{Node: name}
		}
		v.deleted = t.members[m.ID].deleted.step(linked && !v.hasNode)
		v.down = t.members[m.ID].down.step(c.IsDown(m.ID))
		voters = append(voters, v)
	}
	return voters, nil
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

// tidy drops the links that no longer mean anything, and describes those whose Node is gone.
func tidy(links map[uint64]link, voters []voter) (notes []string) {
	for _, id := range slices.Sorted(maps.Keys(links)) {
		l := links[id]
		switch i := slices.IndexFunc(voters, func(v voter) bool { return v.id == id }); {
		case i < 0 && time.Since(l.Removed) < noteTime:
			notes = append(notes, fmt.Sprintf("Member %x was removed, because its Node %s was deleted.", id, l.Node))
		case i < 0, allDeleted(voters):
			delete(links, id)
		case !voters[i].hasNode:
			notes = append(notes, fmt.Sprintf("The Node %s was deleted, so its member is removed when it stops.", l.Node))
		}
	}
	return notes
}

// keys are indexed by what follows their prefix.
type keys map[string]*mvccpb.KeyValue

func list(ctx context.Context, st Store, prefix string, keysOnly bool) (keys, error) {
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

func readLinks(ctx context.Context, st Store) (map[uint64]link, error) {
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
