package departure

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/testaid"
)

type memory struct {
	revision int64
	keys     keys
}

func (m *memory) Revision() (current, compacted int64) { return m.revision, 0 }

func (m *memory) Range(_ context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	got := new(pb.RangeResponse)
	for key, kv := range m.keys {
		if key == string(r.Key) || key > string(r.Key) && key < string(r.RangeEnd) {
			got.Kvs = append(got.Kvs, kv)
		}
	}
	return got, nil
}

func (m *memory) Put(_ context.Context, r *pb.PutRequest) (*pb.PutResponse, error) {
	m.put(string(r.Key), string(r.Value))
	return nil, nil
}

func (m *memory) put(key, value string) {
	m.revision++
	m.keys[key] = &mvccpb.KeyValue{Key: []byte(key), Value: []byte(value), ModRevision: m.revision}
}

func (m *memory) DeleteRange(_ context.Context, r *pb.DeleteRangeRequest) (*pb.DeleteRangeResponse, error) {
	delete(m.keys, string(r.Key))
	return nil, nil
}

// TestDepartures plays events, each followed by the machines that it concerns. A second passes after each, and a minute after the last.
// The changes are - for a removal, v for the loss of a vote, and ^ for its return. A machine that boots after its removal is + if it
// rejoins with a vote, s as a standby, and x if it stays out.
func TestDepartures(t *testing.T) {
	for name, tt := range map[string]struct{ events, changes string }{
		"merely offline":           {"join:123 node:123 off:3", ""},
		"deleted, and off":         {"join:123 node:123 delete:3 off:3", "-3"},
		"off, and deleted":         {"join:123 node:123 off:3 delete:3", "-3"},
		"deleted, but running":     {"join:123 node:123 delete:3", ""},
		"deleted, and restarted":   {"join:123 node:123 delete:3 off:3 on:3", ""},
		"registered again":         {"join:123 node:123 delete:3 node:3 off:3", ""},
		"a new leader":             {"join:123 node:123 delete:3 elect:1 off:3", "-3"},
		"never had a Node":         {"join:123 node:12 off:3", ""},
		"a worker":                 {"join:123 node:12 worker:3 delete:3 off:3", ""},
		"all Nodes by accident":    {"join:123 node:123 delete:12 delete:3 node:1 off:3", ""},
		"after its replacement":    {"join:1234 node:1234 delete:3", "v3"},
		"two of three":             {"join:123 node:123 delete:23", "v2 v3"},
		"the leader last":          {"join:123 node:123 delete:12", "v2 v1"},
		"two of three are retired": {"join:123 node:123 delete:23 pause off:23", "v2 v3 -2 -3"},
		"two of three are back":    {"join:123 node:123 delete:23 pause node:23", "v2 v3 ^2 ^3"},
		"one of those is back":     {"join:123 node:123 delete:23 pause node:3", "v2 v3 ^3 ^2"},
		"three of five":            {"join:12345 node:12345 delete:345", "v3 v4"},
		"one of two":               {"join:12 node:12 delete:2", "v2"},
		"a standby, a new leader":  {"join:12 node:12 delete:2 pause elect:1", "v2"},
		"the survivor's Node, too": {"join:12 node:12 delete:2 pause delete:1 pause node:1 off:2", "v2 -2"},
		"one of two and a witness": {"join:12 witness:1 node:12 delete:2", ""},
		"half of the voters":       {"join:123456 node:123456 delete:456", "v4"},
		"a predecessor's Node":     {"join:1 node:12 renew:2 join:2 delete:2", ""},
		"its kubelet is back":      {"join:1 node:12 renew:2 join:2 renew:2 delete:2", "v2"},
		"turned off":               {"join:123 node:123 ignore:1 delete:23 off:3", ""},

		"a reboot":                   {"join:123 node:123 off:3 delete:3 pause boot:3", "-3 +3"},
		"a reboot, after weeks":      {"join:123 node:123 off:3 delete:3 pause age:3 boot:3", "-3 +3"},
		"on by accident, and off":    {"join:12 node:12 delete:2 pause off:2 pause boot:2 pause off:2", "v2 -2 s2 -2"},
		"a reboot, then its Node":    {"join:1234 node:1234 off:4 delete:4 pause boot:4 pause node:4", "v4 -4 s4 ^4"},
		"its name was taken":         {"join:123 node:123 off:3 delete:3 pause join:4 namesake:4 boot:3", "-3 x3"},
		"its address was taken":      {"join:123 node:123 off:3 delete:3 pause join:4 move:4 off:4 boot:3", "-3 x3"},
		"removed by a person":        {"join:123 node:123 delete:3 pause remove:3 boot:3", "x3"},
		"a person, after an attempt": {"join:123 node:123 fail:1 off:3 delete:3 pause on:3 remove:3 boot:3", "x3"},
	} {
		w := newWorld(t)
		events := strings.ReplaceAll(tt.events, "pause", strings.Repeat("wait ", 10)) + strings.Repeat(" wait", 60)
		var notes []string
		for _, event := range strings.Fields(events) {
			verb, machines, _ := strings.Cut(event, ":")
			for _, digit := range machines {
				w.play(verb, uint64(digit-'0'))
			}
			var err error
			if notes, err = w.tracker.Step(t.Context(), w.st, w.Cluster); !w.fails {
				testaid.Must(t, err)
			}
		}
		if got := strings.Join(w.changes, " "); got != tt.changes {
			t.Errorf("%s: the changes are %q, want %q", name, got, tt.changes)
		}
		if last := w.changes[max(0, len(w.changes)-1):]; len(last) > 0 && strings.ContainsAny(last[0], "-v+s") && len(notes) == 0 {
			t.Errorf("%s: status does not show %s", name, last)
		}
		if w.st.revision > 20 {
			t.Errorf("%s: an idle leader writes", name)
		}
	}
}

// world is a cluster whose member IDs end with the digit of their machine.
type world struct {
	Cluster
	t       *testing.T
	st      *memory
	tracker Tracker
	down    map[uint64]bool // by machine
	fails   bool
	changes []string
}

func newWorld(t *testing.T) *world {
	w := &world{t: t, st: &memory{keys: keys{}}, down: map[uint64]bool{}}
	w.Cluster = Cluster{Leader: 1, IsDown: func(id uint64) bool { return w.down[id%10] }, Apply: w.apply}
	return w
}

func machine(number uint64) clusterspec.Member {
	return clusterspec.Member{ID: number, Name: fmt.Sprint("n", number), PeerURLs: []string{fmt.Sprintf("https://[fd00::%d]:2380", number)}}
}

func (w *world) index(id uint64) int {
	return slices.IndexFunc(w.Members, func(m clusterspec.Member) bool { return m.ID == id })
}

func (w *world) apply(_ context.Context, c Change) error {
	if w.fails {
		return context.DeadlineExceeded
	}
	w.changes = append(w.changes, fmt.Sprint(map[Verb]string{Remove: "-", Demote: "v", Promote: "^"}[c.Verb], c.ID%10))
	i := w.index(c.ID)
	w.Members[i].Learner, w.Members[i].Standby = c.Verb == Demote, c.Verb == Demote
	if c.Verb == Remove {
		w.Members = slices.Delete(w.Members, i, i+1)
	}
	return nil
}

func (w *world) play(verb string, id uint64) {
	const node = `{"metadata": {"labels": {"node-role.kubernetes.io/%s": ""}}, "status": {"addresses": [{"address": "fd00:0::%d"}]}}`
	switch host := fmt.Sprint("cp", id); verb {
	case "join":
		w.Members = append(w.Members, machine(id))
	case "node":
		w.st.put(nodePrefix+host, fmt.Sprintf(node, "control-plane", id))
	case "namesake":
		w.st.put(nodePrefix+"cp3", fmt.Sprintf(node, "control-plane", id))
	case "move":
		w.Members[w.index(id)].PeerURLs = machine(3).PeerURLs
	case "worker":
		w.st.put(nodePrefix+host, fmt.Sprintf(node, verb, id))
	case "renew":
		w.st.put(leasePrefix+host, "")
	case "delete":
		delete(w.st.keys, nodePrefix+host)
	case "off", "on":
		w.down[id] = verb == "off"
	case "elect":
		w.tracker = Tracker{}
	case "witness":
		w.Witnesses++
	case "ignore":
		w.Ignores = true
	case "fail":
		w.fails = true
	case "age":
		w.st.put(fmt.Sprint(linkPrefix, id), `{"node": "`+host+`", "removed": "2020-01-01T00:00:00Z"}`)
	case "remove":
		w.Members = slices.Delete(w.Members, w.index(id), w.index(id)+1)
	case "boot":
		w.boot(id)
	}
}

func (w *world) boot(id uint64) {
	node, err := MayReturn(w.t.Context(), w.st, machine(id), w.Members)
	testaid.Must(w.t, err)
	if node == "" {
		w.changes = append(w.changes, fmt.Sprint("x", id))
		return
	}
	m := machine(id)
	m.ID += 10
	m.Standby, err = Readmit(w.t.Context(), w.st, w.Cluster, id, m)
	testaid.Must(w.t, err)
	m.Learner, w.down[id] = m.Standby, false
	w.Members = append(w.Members, m)
	w.changes = append(w.changes, fmt.Sprint(map[bool]string{false: "+", true: "s"}[m.Standby], id))
}
