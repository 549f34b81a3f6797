package server

import (
	"maps"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/keelson-io/keelson/internal/cluster/forward"
)

// TestMethods: the table has a row for each method that is served, and no others.
func TestMethods(t *testing.T) {
	m := startMember(t, memberOptions{}) // Register refuses a method without a row
	for name := range methods {
		if m.server.rpcs.methods[name] == nil {
			t.Errorf("no service has %s", name)
		}
	}
	kinds := make(map[forward.Kind]string)
	for name, m := range methods {
		if m.perms == nil {
			t.Errorf("the row of %s does not say which rights its callers need", name)
		}
		if m.changes != nothing && m.leader == nil {
			t.Errorf("%s changes something, which only the leader of a cluster can do: its row has no leader", name)
		}
		if m.leader != nil && m.changes == nothing && !m.sideEffects && name != pb.Lease_LeaseTimeToLive_FullMethodName {
			t.Errorf("%s goes to the leader and does not change the store: if it has an effect, its row needs acts", name)
		}
		if m.framed == nil {
			continue
		}
		if m.size == nil || m.leader == nil {
			t.Errorf("%s cannot travel in frames: it has no size, or no leader to travel to", name)
		}
		kinds[m.framed.kind] = name
	}
	if got := slices.Sorted(maps.Keys(kinds)); !slices.Equal(got, []forward.Kind{forward.Put, forward.DeleteRange, forward.Txn}) {
		t.Errorf("kinds of frames: %v", kinds)
	}
}

// TestMethodWithoutRow: a server with a method that has no row in the table does not
// start.
func TestMethodWithoutRow(t *testing.T) {
	m := startMember(t, memberOptions{})
	g := grpc.NewServer()
	g.RegisterService(&grpc.ServiceDesc{
		ServiceName: "etcdserverpb.New", HandlerType: (*any)(nil), Methods: []grpc.MethodDesc{{MethodName: "Call"}},
	}, m)
	defer func() {
		if text, _ := recover().(string); !strings.Contains(text, "/etcdserverpb.New/Call has no row") {
			t.Errorf("Register: %q", text)
		}
	}()
	m.server.Register(g)
}
