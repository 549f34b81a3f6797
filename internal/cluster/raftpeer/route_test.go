package raftpeer

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	grpcpeer "google.golang.org/grpc/peer"

	"github.com/keelson-io/keelson/internal/testaid"
)

// A node that reaches the wrong one through stale DNS connects again once the name leads elsewhere.
func TestWrongNodeAtFormerAddress(t *testing.T) {
	t.Parallel()
	wrong, _ := newPeers(t, 3)
	var callers sync.Map
	_, address := serve(t, func(_ any, s grpc.ServerStream) error {
		from, _ := grpcpeer.FromContext(s.Context())
		callers.Store(from.Addr.String(), true)
		return wrong.receive(s)
	})
	_, port, _ := net.SplitHostPort(address)
	var current atomic.Value
	current.Store("127.0.0.1")
	peers, _ := newPeers(t, 1)
	peers.lookup = func(context.Context, string) ([]string, error) { return []string{current.Load().(string)}, nil }
	if err := peers.Set(2, "localhost:"+port); err != nil {
		t.Fatal(err)
	}
	route := peers.peers[2].others.route
	reaches := func(d *dialed) bool {
		if d == nil {
			return false
		}
		_, called := callers.Load(d.conn.LocalAddr().String())
		return called
	}
	var last *dialed
	testaid.Eventually(t, "the wrong node is reached", func() bool {
		last = route.last.Load()
		return reaches(last)
	})
	if route.moved(t.Context(), last) {
		t.Error("the name has not changed, but the node counts as moved")
	}
	current.Store("127.0.0.2")
	testaid.Eventually(t, "there is a new connection", func() bool {
		next := route.last.Load()
		return next != last && reaches(next)
	})
}
