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
func TestDepartures(t *testing.T) {
	const node = `{"metadata": {"labels": {"node-role.kubernetes.io/%s": ""}}, "status": {"addresses": [{"address": "fd00:0::%c"}]}}`
	for name, tt := range map[string]struct{ events, removed string }{
		"merely offline":           {"join:123 node:123 off:3", ""},
		"deleted, and off":         {"join:123 node:123 delete:3 off:3", "3"},
		"off, and deleted":         {"join:123 node:123 off:3 delete:3", "3"},
		"deleted, but running":     {"join:123 node:123 delete:3", ""},
		"deleted, and restarted":   {"join:123 node:123 delete:3 off:3 on:3", ""},
		"registered again":         {"join:123 node:123 delete:3 node:3 off:3", ""},
		"a new leader":             {"join:123 node:123 delete:3 elect:1 off:3", "3"},
		"never had a Node":         {"join:123 node:12 off:3", ""},
		"a worker":                 {"join:123 node:12 worker:3 delete:3 off:3", ""},
		"all Nodes by accident":    {"join:123 node:123 delete:12 delete:3 node:1 off:3", ""},
		"after its replacement":    {"join:1234 node:1234 delete:3", "3"},
		"two of three":             {"join:123 node:123 delete:23", "23"},
		"one of two":               {"join:12 node:12 delete:2", "2"},
		"one of two and a witness": {"join:12 witness:1 node:12 delete:2", ""},
		"half of the voters":       {"join:123456 node:123456 delete:456", "4"},
		"a predecessor's Node":     {"join:1 node:12 renew:2 join:2 delete:2", ""},
		"its kubelet is back":      {"join:1 node:12 renew:2 join:2 renew:2 delete:2", "2"},
	} {
		st, down, removed := &memory{keys: keys{}}, map[uint64]bool{}, ""
		var tracker Tracker
		c := Cluster{IsDown: func(id uint64) bool { return down[id] }}
		c.Remove = func(_ context.Context, id uint64) error {
			removed += fmt.Sprint(id)
			c.Voters = slices.DeleteFunc(slices.Clone(c.Voters), func(m clusterspec.Member) bool { return m.ID == id })
			return nil
		}
		var notes []string
		for _, event := range strings.Fields(tt.events + strings.Repeat(" wait", 60)) {
			verb, machines, _ := strings.Cut(event, ":")
			for _, digit := range machines {
				switch id, host := uint64(digit-'0'), "cp"+string(digit); verb {
				case "join":
					c.Voters = append(c.Voters, clusterspec.Member{ID: id, PeerURLs: []string{fmt.Sprintf("https://[fd00::%d]:2380", id)}})
				case "node":
					st.put(nodePrefix+host, fmt.Sprintf(node, "control-plane", digit))
				case "worker":
					st.put(nodePrefix+host, fmt.Sprintf(node, verb, digit))
				case "renew":
					st.put(leasePrefix+host, "")
				case "delete":
					delete(st.keys, nodePrefix+host)
				case "off", "on":
					down[id] = verb == "off"
				case "elect":
					tracker = Tracker{}
				case "witness":
					c.Witnesses++
				}
			}
			var err error
			notes, err = tracker.Step(t.Context(), st, c)
			testaid.Must(t, err)
		}
		if removed != tt.removed || strings.Count(fmt.Sprint(notes), "was removed") != len(removed) {
			t.Errorf("%s: removed %q, want %q; the notes are %q", name, removed, tt.removed, notes)
		}
		if st.revision > 20 {
			t.Errorf("%s: an idle leader writes", name)
		}
	}
}
