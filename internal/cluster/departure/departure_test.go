package departure

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/testaid"
)

// memory answers transactions of one operation.
type memory struct {
	revision int64
	keys     map[string]*mvccpb.KeyValue
	onWrite  func() // runs once, before the next write
}

func newMemory() *memory { return &memory{keys: map[string]*mvccpb.KeyValue{}} }

func (m *memory) txn(_ context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	op := r.Success[0]
	if read := op.GetRequestRange(); read != nil {
		got := &pb.RangeResponse{Header: &pb.ResponseHeader{Revision: m.revision}}
		for key, kv := range m.keys {
			if key == string(read.Key) || key > string(read.Key) && key < string(read.RangeEnd) {
				got.Kvs = append(got.Kvs, kv)
			}
		}
		return &pb.TxnResponse{Responses: []*pb.ResponseOp{{Response: &pb.ResponseOp_ResponseRange{ResponseRange: got}}}}, nil
	}
	if other := m.onWrite; other != nil {
		m.onWrite = nil
		other()
	}
	for _, c := range r.Compare {
		if m.keys[string(c.Key)].GetModRevision() != c.GetModRevision() {
			return &pb.TxnResponse{}, nil
		}
	}
	if put := op.GetRequestPut(); put != nil {
		m.put(string(put.Key), string(put.Value))
	}
	delete(m.keys, string(op.GetRequestDeleteRange().GetKey()))
	return &pb.TxnResponse{Succeeded: true}, nil
}

func (m *memory) put(key, value string) {
	m.revision++
	created := cmp.Or(m.keys[key].GetCreateRevision(), m.revision)
	m.keys[key] = &mvccpb.KeyValue{Key: []byte(key), Value: []byte(value), CreateRevision: created, ModRevision: m.revision}
}

// TestDepartures plays events, each followed by the machines that it concerns. A second passes after each, and a minute after the last.
// The changes are - for a removal, v for the loss of a vote, and ^ for its return. A machine that boots after its removal is s if it
// rejoins as a nonvoter, and x if it stays out. The digits of size are the nodes' settings.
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
		"a nonvoter, a new leader": {"join:12 node:12 delete:2 pause elect:1", "v2"},
		"the survivor's Node, too": {"join:12 node:12 delete:2 pause delete:1 pause node:1 off:2", "v2 -2"},
		"one of two and a witness": {"join:12 witness:1 node:12 delete:2", ""},
		"half of the voters":       {"join:123456 node:123456 delete:456", "v4"},
		"a predecessor's Node":     {"join:1 node:12 renew:2 join:2 delete:2", ""},
		"its kubelet is back":      {"join:1 node:12 renew:2 join:2 renew:2 delete:2", "v2"},
		"turned off":               {"join:123 node:123 ignore:1 delete:23 off:3", ""},

		"a reboot":                   {"size:3 join:123 node:123 off:3 delete:3 pause boot:3", "-3 s3 ^3"},
		"a reboot, after weeks":      {"size:3 join:123 node:123 off:3 delete:3 pause age:3 boot:3", "-3 s3 ^3"},
		"two reboots":                {"size:5 join:12345 node:12345 off:45 delete:45 pause boot:45", "-4 -5 s4 s5"},
		"two reboots, and the Nodes": {"size:5 join:12345 node:12345 off:45 delete:45 pause boot:45 kubelet:45", "-4 -5 s4 s5 ^4 ^5"},
		"on by accident, and off":    {"size:2 join:12 node:12 delete:2 pause off:2 pause boot:2 pause off:2", "v2 -2 s2 -2"},
		"a reboot, then its Node":    {"size:4 join:1234 node:1234 off:4 delete:4 pause boot:4 pause kubelet:4", "v4 -4 s4 ^4"},
		"an interrupted return":      {"size:3 join:123 node:123 off:3 delete:3 pause stub:3 boot:3", "-3 s3 ^3"},
		"its name was taken":         {"size:5 join:123 node:123 off:3 delete:3 pause join:4 namesake:4 boot:3", "-3 x3"},
		"its address was taken":      {"size:5 join:123 node:123 off:3 delete:3 pause join:4 move:4 off:4 boot:3", "-3 x3"},
		"a copy of its disk":         {"size:3 join:123 node:123 off:3 delete:3 pause copy:3 boot:3", "-3 x3 s3 ^3"},
		"removed by a person":        {"size:3 join:123 node:123 delete:3 pause remove:3 boot:3", "x3"},
		"a person, after an attempt": {"size:3 join:123 node:123 fail:1 off:3 delete:3 pause on:3 remove:3 boot:3", "x3"},
		"declared gone afterwards":   {"size:3 join:123 node:123 off:3 delete:3 pause declare:3 boot:3", "-3 x3"},
		"a person and the leader":    {"size:3 join:123 node:123 off:3 delete:3 race:3 pause remove:3 boot:3", "x3"},

		"replaced":                     {"size:3 join:1234 node:1234 delete:3 pause off:3 pause kubelet:3 boot:3", "v3 -3 x3"},
		"replaced, by an older record": {"size:3 join:124 node:124 age:3 boot:3", "x3"},
		"in the next replacement":      {"size:3 join:1234 node:1234 off:3 delete:3 pause join:5 boot:3", "v3 -3 x3"},
		"its successor is a learner":   {"size:3 join:123 node:123 off:3 delete:3 pause learner:4 boot:3", "-3 x3"},
		"that learner has failed":      {"size:3 join:123 node:123 off:3 delete:3 pause learner:4 boot:3 remove:4 boot:3", "-3 x3 s3 ^3"},
		"another machine's place": {"size:3 join:1234 node:1234 off:3 delete:3 pause off:2 delete:2 pause boot:32",
			"v3 -3 -2 x3 s2 ^2"},
		"a retired machine still runs":   {"size:3 join:1234 node:1234 delete:2 pause off:3 delete:3 pause boot:3", "v2 -3 s3 ^3"},
		"two claims to one place":        {"size:5 join:12345 node:12345 off:45 delete:45 pause join:6 node:6 boot:45", "-4 -5 s4 x5 ^4"},
		"a surplus nonvoter's Node":      {"size:3 join:1234 node:1234 delete:3 pause node:3", "v3"},
		"a learner has the nonvoter's":   {"size:2 join:12 node:12 delete:2 pause learner:3 node:2", "v2"},
		"a worker with its name":         {"size:2 join:12 node:12 delete:2 pause impostor:2", "v2"},
		"a control plane with its name":  {"size:3 join:13 node:13 delete:3 pause namesake:9", "v3"},
		"a Node without facts":           {"size:2 join:12 node:12 delete:2 pause blank:2", "v2"},
		"a Node that loses its facts":    {"size:2 join:12 node:12 blank:2", ""},
		"a Node in another network":      {"size:2 join:12 node:1 apart:2 delete:2 pause apartAgain:2", "v2 ^2"},
		"no size, a reboot":              {"join:12345 node:12345 off:5 delete:5 pause boot:5", "-5 s5 ^5"},
		"no size, replaced":              {"join:1234 node:1234 off:3 delete:3 pause boot:3", "v3 -3 x3"},
		"no size, replaced in a pair":    {"join:123 node:123 off:3 delete:3 pause witness:1 boot:3", "-3 x3"},
		"grown beyond a size":            {"size:35 join:12345 node:12345 off:5 delete:5 pause boot:5", "-5 s5 ^5"},
		"a size that joining has raised": {"size:35 join:1234 node:1234 off:3 delete:3 pause boot:3", "v3 -3 x3"},
	} {
		w := newWorld(t)
		events := strings.ReplaceAll(tt.events, "pause", strings.Repeat("wait ", 10)) + strings.Repeat(" wait", 60)
		var notes []string
		for _, event := range strings.Fields(events) {
			verb, machines, _ := strings.Cut(event, ":")
			for _, digit := range machines {
				w.play(verb, uint64(digit-'0'))
			}
			notes = w.step()
		}
		if got := strings.Join(w.changes, " "); got != tt.changes {
			t.Errorf("%s: the changes are %q, want %q", name, got, tt.changes)
		}
		if last := w.changes[max(0, len(w.changes)-1):]; len(last) > 0 && strings.ContainsAny(last[0], "-vs") && len(notes) == 0 {
			t.Errorf("%s: status does not show %s", name, last)
		}
		shown := strings.Join(notes, " ")
		if strings.Contains(shown, "stays out") && !strings.Contains(tt.changes, "x") && strings.Contains(tt.changes, "s") {
			t.Errorf("%s: status says of a machine that is back: %s", name, shown)
		}
		if w.st.revision > 30 {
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
	sizes   []int
	fails   bool
	races   bool
	changes []string
}

func newWorld(t *testing.T) *world {
	w := &world{t: t, st: newMemory(), down: map[uint64]bool{}}
	w.Cluster = Cluster{Leader: 1, IsDown: func(id uint64) bool { return w.down[id%10] }, Sizes: func() []int { return w.sizes }}
	return w
}

func machine(number uint64) clusterspec.Member {
	return clusterspec.Member{ID: number, Name: fmt.Sprint("n", number), PeerURLs: []string{fmt.Sprintf("https://[fd00::%d]:2380", number)}}
}

func (w *world) index(id uint64) int {
	return slices.IndexFunc(w.Members, func(m clusterspec.Member) bool { return m.ID == id })
}

func (w *world) step() (notes []string) {
	o, err := w.tracker.Step(w.t.Context(), w.st.txn, w.Cluster)
	if !w.races {
		testaid.Must(w.t, err)
	}
	if o.Verb == "" || w.fails {
		return o.Notes
	}
	w.changes = append(w.changes, fmt.Sprint(map[Verb]string{Remove: "-", Demote: "v", Promote: "^"}[o.Verb], o.ID%10))
	i := w.index(o.ID)
	w.Members[i].Learner, w.Members[i].Nonvoter = o.Verb == Demote, o.Verb == Demote
	if o.Verb == Remove {
		w.Members = slices.Delete(w.Members, i, i+1)
	}
	return o.Notes
}

func (w *world) links() Links {
	links, err := Read(w.t.Context(), w.st.txn)
	testaid.Must(w.t, err)
	return links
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
	case "worker", "kubelet": // which sets no role
		w.st.put(nodePrefix+host, fmt.Sprintf(node, verb, id))
	case "impostor":
		w.st.put(nodePrefix+host, fmt.Sprintf(node, verb, 9))
	case "blank":
		w.st.put(nodePrefix+host, "{}")
	case "apart":
		w.Members[w.index(id)].Name = host
		w.st.put(nodePrefix+host, fmt.Sprintf(node, "control-plane", 100+id))
	case "apartAgain":
		w.st.put(nodePrefix+host, fmt.Sprintf(node, "", 100+id))
	case "size":
		w.sizes = append(w.sizes, int(id))
	case "learner":
		w.Members = append(w.Members, clusterspec.Member{ID: id, PeerURLs: machine(id).PeerURLs, Learner: true})
	case "stub":
		w.Members = append(w.Members, clusterspec.Member{ID: id + 20, PeerURLs: machine(id).PeerURLs, Learner: true, Nonvoter: true})
	case "declare":
		testaid.Must(w.t, w.links().DeclareGone(w.t.Context(), w.st.txn, machine(id), w.has(id)))
	case "race":
		w.races, w.st.onWrite = true, func() { w.play("declare", id) }
	case "copy":
		w.boot(clusterspec.Member{ID: id, PeerURLs: machine(9).PeerURLs}, false)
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
		w.boot(machine(id), true)
	}
}

func (w *world) boot(m clusterspec.Member, sameMachine bool) {
	id, links := m.ID, w.links()
	err := links.CheckReturn(w.Cluster, m, sameMachine)
	if errors.Is(err, ErrStaysOut) {
		w.changes = append(w.changes, fmt.Sprint("x", id))
		return
	}
	m.ID, m.Learner, m.Nonvoter, w.down[id] = id+10, true, true, false
	testaid.Must(w.t, errors.Join(err, links.Readmit(w.t.Context(), w.st.txn, id, m.ID)))
	w.Members = append(slices.DeleteFunc(w.Members, func(stub clusterspec.Member) bool { return stub.ID == id+20 }), m)
	w.changes = append(w.changes, fmt.Sprint("s", id))
}

// TestOrderOfLinks: a member that has returned is the newest, and only the newest former members are kept.
func TestOrderOfLinks(t *testing.T) {
	w := newWorld(t)
	for id := range uint64(maxFormer + 1) {
		w.play("declare", 100+id)
	}
	for _, id := range []uint64{2, 3, 1} {
		w.play("join", id)
		w.play("node", id)
		w.step()
	}
	o, err := w.tracker.Step(t.Context(), w.st.txn, w.Cluster)
	if err != nil || !slices.Equal(o.Newest, []uint64{1, 3, 2}) {
		t.Errorf("the order is %v: %v", o.Newest, err)
	}
	if _, kept := w.links()[100]; kept || len(w.links()) != maxFormer+3 {
		t.Errorf("the links of %v are kept", w.links().newestFirst())
	}
}

func TestFind(t *testing.T) {
	members := []clusterspec.Member{machine(1), machine(2), {ID: 0xab, PeerURLs: []string{"unix:///run/peer"}}}
	at := time.Now()
	links := Links{
		1: {Node: "cp1.internal"},
		3: {Node: "cp3.internal", Name: "n3", PeerURLs: machine(3).PeerURLs, Removed: at},
		4: {Node: "cp4", Removed: at}, // of an earlier release
		5: {Node: "cp5", Name: "n1", PeerURLs: machine(3).PeerURLs, Replaced: at},
		6: {Node: "cp6", Name: "n2", Removed: at},
		7: {Gone: "cp7", Name: "n7"},
	}
	const unknown, several = 0, 99
	for word, want := range map[string][2]uint64{ // strict and loose
		"n1": {1, 1}, "cp1.internal": {1, 1}, "https://[fd00::1]:2380": {1, 1}, "00AB": {0xab, 0xab},
		"n3": {3, 3}, "cp3.internal": {3, 3}, "https://[fd00::3]:2380": {3, 3}, "3": {3, 3},
		"cp4": {4, 4}, "cp5": {5, 5}, "cp7": {7, 7}, "n7": {7, 7},
		"N3": {unknown, 3}, "fd00:0::3": {unknown, 3}, "[fd00::1]:2380": {unknown, 1}, "/run/peer/": {unknown, 0xab},
		"n2": {several, several}, "cp3": {}, "n1,n3": {}, "171": {}, "0": {}, "": {},
	} {
		for i, loose := range []bool{false, true} {
			m, err := links.Find(members, word, loose)
			if errors.Is(err, ErrUnknown) {
				m.ID = unknown
			} else if err != nil {
				m.ID = several
			}
			if m.ID != want[i] {
				t.Errorf("%q, loose: %t: got %x, %v; want %x", word, loose, m.ID, err, want[i])
			}
		}
	}
}
