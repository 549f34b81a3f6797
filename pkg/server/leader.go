package server

import (
	"context"
	"errors"
	"sync"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// reject refuses unary requests that this node cannot serve now: most requests on a learner, and
// those that require a leader while there is none.
func (s *Server) reject(ctx context.Context, m *method, req any) error {
	if err := s.rejectOnLearner(m, req); err != nil {
		return err
	}
	// A search in the metadata costs more than Leader.
	if _, ok := s.cfg.Leader(); !ok && requiresLeader(ctx) && !s.outlastsOutage(m, req) {
		return rpctypes.ErrGRPCNoLeader
	}
	return nil
}

// requiresLeader reports whether the client wants an answer only if there is a leader.
func requiresLeader(ctx context.Context) bool {
	v := metadata.ValueFromIncomingContext(ctx, rpctypes.MetadataRequireLeaderKey)
	return len(v) > 0 && v[0] == rpctypes.MetadataHasLeader
}

// serveWhileLeaderExists serves a stream. If its client requires a leader, the stream ends when the
// leader is lost. An election does not count as that, neither for old streams nor for new ones: clients
// resume their watches just then, and a refusal would cancel them. For a patient method, the same holds
// for a short outage of the database.
func (s *Server) serveWhileLeaderExists(stream grpc.ServerStream, m *method, serve func(grpc.ServerStream) error) error {
	if !requiresLeader(stream.Context()) {
		return serve(stream)
	}
	if s.outlastsOutage(m, nil) {
		_, _ = s.data.Serving(stream.Context()) // while the data is opened again, a watch would end and resume in a tight loop
		return serveUntil(stream, s.awaitLongOutage, serve)
	}
	lost, ok := s.cfg.Leader()
	if !ok && !s.isElecting(lost) {
		return rpctypes.ErrGRPCNoLeader
	}
	if lost == nil {
		return serve(stream)
	}
	return serveUntil(stream, awaitClose(lost), serve)
}

// serveUntil serves a stream, and ends it with "no leader" if awaitLost returns true.
func serveUntil(stream grpc.ServerStream, awaitLost func(context.Context) bool, serve func(grpc.ServerStream) error) error {
	ctx, stop := cancelAfter(stream.Context(), awaitLost, rpctypes.ErrGRPCNoLeader)
	defer stop()
	err := serve(contextStream{stream, ctx})
	if err != nil && errors.Is(context.Cause(ctx), rpctypes.ErrGRPCNoLeader) {
		return rpctypes.ErrGRPCNoLeader
	}
	return err
}

// isElecting reports whether a cluster without a leader has lost it only a moment ago.
func (s *Server) isElecting(lost <-chan struct{}) bool {
	select {
	case <-lost:
		return false
	default:
		return lost != nil && s.cfg.Cluster != nil
	}
}

// cancelAfter returns a context that is canceled with cause if await returns true. await must
// return when its context ends. The caller must call stop.
func cancelAfter(ctx context.Context, await func(context.Context) bool, cause error) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	watching.Go(func() {
		if await(ctx) {
			cancel(cause)
		}
	})
	return ctx, func() { cancel(nil); watching.Wait() }
}

// awaitClose returns a function for cancelAfter that waits until signal is closed.
func awaitClose(signal <-chan struct{}) func(context.Context) bool {
	return func(ctx context.Context) bool {
		select {
		case <-signal:
			return true
		case <-ctx.Done():
			return false
		}
	}
}

// contextStream is a stream with a replaced context.
type contextStream struct {
	grpc.ServerStream
	ctx context.Context
}

// Context implements grpc.ServerStream.
func (l contextStream) Context() context.Context { return l.ctx }

// ledSince reports whether this node has led since term, as far as it knows. A node
// without a cluster always has.
func (s *Server) ledSince(term uint64) bool {
	if s.cfg.Cluster == nil {
		return true
	}
	leader, _ := s.cfg.Cluster.Leader()
	return leader.Here && s.cfg.Term() == term
}

// rejectOnLearner refuses what a learner does not serve, as in etcd, because a learner may
// be far behind. If this node may already have been promoted, clients are told to retry.
func (s *Server) rejectOnLearner(m *method, req any) error {
	if s.cfg.Cluster == nil {
		return nil
	}
	learner, sure := s.cfg.Cluster.Learner()
	if !learner || m.learner.has(req) {
		return nil
	}
	if !sure {
		return rpctypes.ErrGRPCNoLeader
	}
	return rpctypes.ErrGRPCNotSupportedForLearner
}
