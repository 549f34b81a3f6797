package server

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.opentelemetry.io/otel/trace"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/cluster/forward"
	"github.com/keelson-io/keelson/internal/lease"
)

const (
	// maxRenewals is how many waiting renewals of one stream share a round trip.
	maxRenewals = 1024
	// maxRenewing bounds the goroutines of all streams that wait for the lessor.
	maxRenewing = 8 * maxRenewals
)

// LeaseKeepAlive answers each request with one response, in order.
func (s *leaseServer) LeaseKeepAlive(stream pb.Lease_LeaseKeepAliveServer) error {
	// The goroutine is not waited for: Recv and Send return only after gRPC has seen this
	// handler return. That also ends the context of Renew.
	done := make(chan error, 1)
	go func() {
		err := s.keepAlive(stream)
		if errors.Is(err, io.EOF) {
			err = nil
		}
		done <- err
	}()
	select {
	case err := <-done:
		return err
	case <-stream.Context().Done():
		return toStatus(stream.Context(), stream.Context().Err())
	case <-s.stopping:
		return rpctypes.ErrGRPCStopped
	}
}

// keepAlive answers renewals until the requests end. Those that have waited meanwhile are renewed together.
func (s *leaseServer) keepAlive(stream pb.Lease_LeaseKeepAliveServer) error {
	renew := s.renewLocal
	if s.cfg.Cluster != nil {
		renewals := s.node.BatchedRenewals(s.renewAsLeader)
		defer renewals.End()
		renew = renewals.RenewBatch
	}
	// KeepAliveOnce opens a stream for each renewal, so the queue and its goroutine begin with the second.
	r, err := stream.Recv()
	if err == nil {
		err = s.answerRenewals(stream, []int64{r.ID}, renew)
	}
	if err == nil {
		r, err = stream.Recv()
	}
	if err != nil {
		return err
	}
	ids := make(chan int64, maxRenewals)
	ids <- r.ID
	var ended error // why the requests have ended; final once ids is closed
	go func() {
		defer close(ids)
		ended = receiveRenewals(stream, ids)
	}()
	for id := range ids {
		batch := []int64{id}
		for range len(ids) {
			batch = append(batch, <-ids)
		}
		if err := s.answerRenewals(stream, batch, renew); err != nil {
			return err
		}
	}
	return ended
}

func receiveRenewals(stream pb.Lease_LeaseKeepAliveServer, ids chan<- int64) error {
	for ctx := stream.Context(); ; {
		r, err := stream.Recv()
		if err != nil {
			return err
		}
		select {
		case ids <- r.ID:
		case <-ctx.Done():
			return toStatus(ctx, ctx.Err())
		}
	}
}

func (s *leaseServer) answerRenewals(stream pb.Lease_LeaseKeepAliveServer, ids []int64, renew forward.RenewFunc) error {
	for ctx := stream.Context(); len(ids) > 0; {
		// The revision is read before the renewal. A client must not see a success at a
		// revision at which the lease is already revoked.
		header := s.currentHeader()
		ttls, err := renewTraced(ctx, ids, renew)
		if isOldRevision(err) { // the leader has newer users and roles
			ttls, err = s.renewAgain(ctx, ids[0], renew)
		}
		if err != nil {
			return toStatus(ctx, err)
		}
		for i, ttl := range ttls {
			if err := stream.Send(&pb.LeaseKeepAliveResponse{Header: header, ID: ids[i], TTL: ttl}); err != nil {
				return err
			}
		}
		ids = ids[len(ttls):]
	}
	return nil
}

// renewTraced gives each renewal a span, as etcd does.
func renewTraced(ctx context.Context, ids []int64, renew forward.RenewFunc) ([]int64, error) {
	renewing := ctx
	spans := make([]trace.Span, len(ids))
	for i, id := range ids {
		renewing, spans[i] = traceRequest(ctx, &pb.LeaseKeepAliveRequest{ID: id})
	}
	ttls, err := renew(renewing, ids)
	for _, span := range spans {
		span.End()
	}
	return ttls, err
}

// renewAgain catches up, identifies the caller again, and repeats a renewal.
func (s *leaseServer) renewAgain(ctx context.Context, id int64, renew forward.RenewFunc) (ttls []int64, err error) {
	if err := s.fence(ctx); err != nil {
		return nil, err
	}
	r := &pb.LeaseKeepAliveRequest{ID: id}
	_, err = s.withAuth(ctx, methods[pb.Lease_LeaseKeepAlive_FullMethodName], r, func(ctx context.Context, _ any) (_ any, err error) {
		ttls, err = renew(ctx, []int64{id})
		return nil, err
	})
	return ttls, err
}

// renewLocal is the forward.RenewFunc of this server's lessor. The calls run side by side, so they share whatever they wait for.
func (s *Server) renewLocal(ctx context.Context, ids []int64) ([]int64, error) {
	g, err := s.data.Serving(ctx)
	if err != nil {
		return nil, err
	}
	ttls, errs := make([]int64, len(ids)), make([]error, len(ids))
	var renewing sync.WaitGroup
	user := auth.UserOf(ctx)
	for i, id := range ids {
		if i == len(ids)-1 || !s.renewing.TryTake(user, 1) {
			ttls[i], errs[i] = s.renewAt(ctx, g.Lessor, id)
			ttls, errs = ttls[:i+1:i+1], errs[:i+1:i+1]
			break
		}
		ttl, err := &ttls[i], &errs[i]
		renewing.Go(func() {
			defer s.renewing.Free(user, 1)
			*ttl, *err = s.renewAt(ctx, g.Lessor, id)
		})
	}
	renewing.Wait()
	if failed := slices.IndexFunc(errs, func(err error) bool { return err != nil }); failed >= 0 {
		return ttls[:failed], errs[0]
	}
	return ttls, nil
}

// renewAt returns 0 for a lease that does not exist. The lessor learns of a revocation a moment after clients may have seen it.
func (s *Server) renewAt(ctx context.Context, lessor Lessor, id int64) (int64, error) {
	ttl, err := lessor.Renew(ctx, id)
	if errors.Is(err, lease.ErrNotFound) || err == nil && !s.hasLease(id) {
		return 0, nil
	}
	return ttl, err
}

func (s *Server) hasLease(id int64) bool {
	return s.data.Newest().Store.LeaseTimeToLive(&pb.LeaseTimeToLiveRequest{ID: id}).TTL >= 0
}

// renewAsLeader is renewLocal, and makes sure that this node led meanwhile. A node
// that was paused may have been replaced, and the new leader may soon revoke the leases.
func (s *Server) renewAsLeader(ctx context.Context, ids []int64) ([]int64, error) {
	term := s.cfg.Term()
	ttls, err := s.renewLocal(ctx, ids)
	if err != nil {
		return nil, err
	}
	bounded, cancel := s.withTimeout(ctx)
	defer cancel()
	if err := s.fenceStore(bounded); err != nil {
		return nil, err
	}
	if !s.ledSince(term) {
		return nil, lease.ErrNotPrimary
	}
	for i, ttl := range ttls {
		granted := ttl == 0 && s.hasLease(ids[i]) // the lessor has learned of it meanwhile
		if granted && i == 0 {
			return s.renewAsLeader(ctx, ids)
		} else if granted {
			return ttls[:i], nil
		}
	}
	return ttls, nil
}
