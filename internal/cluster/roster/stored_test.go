package roster

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/keelson-io/keelson/internal/testaid"
)

// memory has values by key.
type memory map[string]string

func (m memory) keys(from, end []byte) []string {
	isOutside := func(key string) bool { return key != string(from) && (key < string(from) || key >= string(end)) }
	return slices.DeleteFunc(slices.Sorted(maps.Keys(m)), isOutside)
}

func (m memory) Range(_ context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	got := new(pb.RangeResponse)
	for i, key := range m.keys(r.Key, r.RangeEnd) {
		got.Kvs = append(got.Kvs, &mvccpb.KeyValue{Key: []byte(key), Value: []byte(m[key]), CreateRevision: int64(i)})
	}
	return got, nil
}

func (m memory) Txn(_ context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	put, drop := r.Success[0].GetRequestPut(), r.Success[1].GetRequestDeleteRange()
	m[string(put.Key)] = string(put.Value)
	m["writes"] += "."
	for _, key := range m.keys(drop.Key, drop.RangeEnd) {
		delete(m, key)
	}
	return new(pb.TxnResponse), nil
}

// TestReleasedLinks reads records as b2bc661c, 0a3d92f3 and ff0d5a77 have written them.
func TestReleasedLinks(t *testing.T) {
	data := memory{
		".keelson/nodes/1": `{"node":"n0"}`,
		".keelson/nodes/2": `{"node":"b","rejoined":"2027-01-02T03:04:05Z"}`,
		".keelson/nodes/3": `{"node":"c","removed":"2027-01-02T03:04:05Z"}`,
		".keelson/nodes/4": `{"node":"d","replaced":"2027-01-02T03:04:05Z","name":"n4","created":7,"ips":["10.0.0.4"]}`,
		".keelson/nodes/5": `{"node":"","gone":"e","name":"n5","peerURLs":["https://10.0.0.5:2380"]}`,
		".keelson/nodes/6": `{"node":"f"}`,
		".keelson/nodes/7": `{"node":""}`,
	}
	s, err := Read(t.Context(), data)
	testaid.Must(t, err)
	r := Beginning{Members: members(1, 2, 7), Links: s.Links}.First()
	var got []string
	for _, m := range r.Machines {
		got = append(got, fmt.Sprintf("%d %s %s %s %t", m.ID, m.Name, m.Node.Name, m.Left, m.Returned.IsZero()))
	}
	want := []string{
		"1 n1 n0  true", "2 n2 b  false", "3  c node-deleted true", "4 n4 d replaced true", "5 n5 e removed true",
		"6  f lost true", "7 n7   true",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}

	testaid.Must(t, Keep(t.Context(), data, r, 0))
	if s, err = Read(t.Context(), data); err != nil || len(s.Links) > 0 || len(s.Legacy.Machines) != 7 {
		t.Errorf("afterwards, the data has %+v: %v", s, err)
	}
}

func TestKeep(t *testing.T) {
	data, r := memory{}, Beginning{Members: members(1, 2, 3), Settings: []int{3}}.First()
	for _, step := range []struct {
		roster Roster
		writes string
	}{{r, ""}, {r.Resized(Resize{Size: 5}), "."}, {r.Resized(Resize{Size: 5}), "."}, {r, ".."}} {
		testaid.Must(t, Keep(t.Context(), data, step.roster, 3))
		if data["writes"] != step.writes {
			t.Fatalf("%+v: the data is %v", step.roster, data)
		}
	}
	for _, r := range []Roster{r.Retire(3, Declared), r.Link(member(1), Node{Name: "cp1"})} {
		data := memory{}
		testaid.Must(t, Keep(t.Context(), data, r, 3))
		if data["writes"] == "" {
			t.Errorf("%+v is not stored", r)
		}
	}
	data[legacyKey] = `{"format":2}`
	if err := Keep(t.Context(), data, r, 3); err == nil {
		t.Error("a later format is overwritten")
	}
}
