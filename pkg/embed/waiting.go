package embed

import (
	"context"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keelson-io/keelson/internal/net/listen"
)

// explainWaits answers HTTP on the client URLs while the server waits, with the reason in header, so that
// keelson status can say why from any machine. It refuses gRPC connections, which keeps clients on their other endpoints.
func (s *Server) explainWaits(ctx context.Context, header string, reason func() string) (stop func()) {
	var opened atomic.Bool
	var serving sync.WaitGroup
	var listeners []net.Listener
	mux := listen.NewMux(s.log, 0, metricsConns)
	_ = mux.GRPC().Close()
	server := &http.Server{ReadTimeout: 10 * time.Second, Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set(header, reason())
		http.Error(w, "this server is waiting to start: keelson status says why", http.StatusServiceUnavailable)
	})}
	s.set.data.OnWait = func(error) {
		if opened.Swap(true) {
			return
		}
		serving.Go(func() { _ = server.Serve(mux.HTTP()) })
		for _, u := range s.set.client {
			l, err := listen.Listen(ctx, u, s.set.socketOptions())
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
