package embed

import (
	"context"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/pkg/listen"
)

// explainWaits answers HTTP on the client URLs while a node waits to join, so that keelson status can
// say why. It refuses gRPC connections, which keeps clients on their other endpoints.
func (s *Server) explainWaits(ctx context.Context) (stop func()) {
	var reason atomic.Value
	var serving sync.WaitGroup
	var listeners []net.Listener
	mux := listen.NewMux(s.log, 0, metricsConns)
	_ = mux.GRPC().Close()
	server := &http.Server{ReadTimeout: 10 * time.Second, Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set(health.WaitingHeader, reason.Load().(string))
		http.Error(w, "this node is waiting to join a cluster", http.StatusServiceUnavailable)
	})}
	s.set.data.OnWait = func(why error) {
		if reason.Swap(strings.ReplaceAll(why.Error(), "\n", "; ")) != nil {
			return
		}
		serving.Go(func() { _ = server.Serve(mux.HTTP()) })
		for _, u := range s.set.client {
			l, err := listen.Listen(ctx, u, listen.SocketOptions{Mode: s.set.SocketMode, Group: s.set.SocketGroup, User: s.set.SocketUser})
			if err != nil {
				continue // listenAll reports it
			}
			certs := s.certs
			if listeners = append(listeners, l); !u.Secure() {
				certs = nil
			}
			serving.Go(func() { _ = mux.Serve(l, certs) })
		}
	}
	return func() {
		s.set.data.OnWait = nil
		for _, l := range listeners {
			_ = l.Close()
		}
		_, _ = server.Close(), mux.Close()
		serving.Wait()
	}
}
