package cluster

import (
	"context"
	"errors"
	"net"
	"os"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/cluster/raftpeer"
	"github.com/keelson-io/keelson/internal/net/listen"
)

const (
	// callersTime is longer than the pause between a member's attempts to connect.
	callersTime = 2 * time.Second

	maxCallers = 32
)

// callers returns the nodes that call this one as a member until ctx ends. That is the only way
// to find a cluster that has replaced all members that this node knows. The listeners stay open.
func (n *Node) callers(ctx context.Context) (found []clusterspec.Member) {
	var mu sync.Mutex
	calling := make(map[uint64][]string)
	stop := n.serveEarly(func(call context.Context) error {
		mu.Lock()
		defer mu.Unlock()
		if id, at := raftpeer.Advertised(call, n.id.Cluster, n.id.Node); len(at) > 0 && len(calling) < maxCallers {
			calling[id] = at
		}
		return status.Error(codes.Unavailable, "this node is starting")
	})
	<-ctx.Done()
	stop()
	for id, addresses := range calling {
		m := clusterspec.Member{ID: id}
		for _, address := range addresses {
			m.PeerURLs = append(m.PeerURLs, n.urlOf(address))
		}
		found = append(found, m)
	}
	return found
}

// serveEarly serves the peer port before Serve does: these methods of joinService, and refuse for
// every other call. stop leaves the listeners open.
func (n *Node) serveEarly(refuse func(context.Context) error, methods ...grpc.MethodDesc) (stop func()) {
	server := grpc.NewServer(grpc.WaitForHandlers(true),
		grpc.UnknownServiceHandler(func(_ any, s grpc.ServerStream) error { return refuse(s.Context()) }))
	raftpeer.Serve(server, joinService, methods...)
	mux := listen.NewMux(n.log, 0, peerConns)
	var accepting, serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(mux.GRPC()) })
	for _, l := range n.listeners {
		accepting.Go(func() { _ = mux.Serve(untilDeadline{l}, n.certs) })
	}
	return func() {
		for _, l := range n.listeners {
			_ = l.SetDeadline(time.Now())
		}
		server.Stop()
		_ = mux.Close()
		accepting.Wait()
		serving.Wait()
		for _, l := range n.listeners {
			_ = l.SetDeadline(time.Time{})
		}
	}
}

// untilDeadline is a listener that appears closed after its deadline, and is never really closed.
type untilDeadline struct{ net.Listener }

func (untilDeadline) Close() error { return nil }

func (l untilDeadline) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return nil, net.ErrClosed
	}
	return conn, err
}
