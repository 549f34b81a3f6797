package server

import (
	"context"
	"errors"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/store"
)

// kube-apiserver never retries a write, but allows it 34 s. So while storage is slow or away, a write waits as long
// as its client does. So does a RangeStream (relay.go). Other reads need no such rule, because etcd's clients retry them.

const (
	// maxWriteWait limits a write whose client has a later deadline.
	maxWriteWait = time.Minute
	// attemptPause separates the attempts of a request.
	attemptPause = 50 * time.Millisecond
)

// followsDeadline reports whether a write waits for its client's deadline, rather than for RequestTimeout.
func (s *Server) followsDeadline(ctx context.Context) bool {
	_, ok := ctx.Deadline()
	return ok && !s.fixedTimeout
}

// writeLimit returns how long a write may wait, unless ctx ends earlier.
func (s *Server) writeLimit(ctx context.Context) time.Duration {
	if s.followsDeadline(ctx) {
		return maxWriteWait
	}
	return s.cfg.RequestTimeout
}

// withWriteTimeout is withTimeout for a write. It adds no deadline before somebody waits, so callWrite can follow it.
func (s *Server) withWriteTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return withLazyTimeout(ctx, s.writeLimit(ctx))
}

// callWrite is callStore for a write. It repeats one that found the datastore away.
func callWrite[Q, R any](ctx context.Context, s *Server, method func(Store, context.Context, Q) (R, error), r Q) (R, error) {
	if !s.followsDeadline(ctx) {
		return callStore(ctx, s, method, r)
	}
	ctx, cancel := s.withWriteTimeout(ctx)
	defer cancel()
	for {
		resp, err := callStore(ctx, s, method, r)
		if err == nil || s.cfg.Cluster != nil || !foundAway(err) { // in a cluster, routeToLeader looks for another node
			return resp, err
		}
		if !s.awaitAttempt(ctx) {
			return resp, err
		}
	}
}

// awaitAttempt pauses between two attempts. It returns false if the client has left or the server stops.
func (s *Server) awaitAttempt(ctx context.Context) bool {
	select {
	case <-time.After(attemptPause):
		return true
	case <-ctx.Done():
	case <-s.stopping:
	}
	return false
}

// foundAway reports whether a write had no effect, for a reason that passes: the database did not answer, or the data
// is being opened again.
func foundAway(err error) bool {
	if errors.Is(err, store.ErrUnknownOutcome) || errors.Is(err, eventlog.ErrRejected) {
		return false
	}
	return errors.Is(err, store.ErrUnavailable) && errors.Is(err, driver.ErrUnavailable)
}
