package server

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/keelson-io/keelson/pkg/auth"
	"github.com/keelson-io/keelson/pkg/lease"
)

// leaseServer is the gRPC Lease service.
type leaseServer struct {
	*Server
	pb.UnsafeLeaseServer // a method that is new in etcd fails to compile
}

func (s *leaseServer) LeaseGrant(ctx context.Context, r *pb.LeaseGrantRequest) (*pb.LeaseGrantResponse, error) {
	if r.TTL > lease.MaxTTL {
		return nil, rpctypes.ErrGRPCLeaseTTLTooLarge
	}
	bounded, cancel := s.withWriteTimeout(ctx)
	defer cancel()
	grant := func(st Store, ctx context.Context, ttl int64) (*pb.LeaseGrantResponse, error) {
		return st.LeaseGrant(ctx, r.ID, ttl)
	}
	resp, err := callWrite(bounded, s.Server, grant, max(r.TTL, s.cfg.MinLeaseTTL))
	return respond(ctx, s.Server, resp, err)
}

func (s *leaseServer) LeaseRevoke(ctx context.Context, r *pb.LeaseRevokeRequest) (*pb.LeaseRevokeResponse, error) {
	bounded, cancel := s.withWriteTimeout(ctx)
	defer cancel()
	resp, err := callWrite(bounded, s.Server, Store.LeaseRevoke, r.ID)
	return respond(ctx, s.Server, resp, err)
}

// LeaseKeepAlive answers each request with one response, in order.
func (s *leaseServer) LeaseKeepAlive(stream pb.Lease_LeaseKeepAliveServer) error {
	// The goroutine is not waited for: Recv returns only after gRPC has seen this handler
	// return. That also ends the context of Renew.
	done := make(chan error, 1)
	go func() { done <- s.keepAlive(stream) }()
	select {
	case err := <-done:
		return err
	case <-stream.Context().Done():
		return toStatus(stream.Context(), stream.Context().Err())
	case <-s.stopping:
		return rpctypes.ErrGRPCStopped
	}
}

func (s *leaseServer) keepAlive(stream pb.Lease_LeaseKeepAliveServer) error {
	ctx := stream.Context()
	renew := s.renewLocal
	if s.cfg.Cluster != nil {
		renewals := s.node.Renewals(s.renewAsLeader)
		defer renewals.End()
		renew = renewals.Renew
	}
	for {
		r, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		// The revision is read before the renewal. A client must not see a success at a
		// revision at which the lease is already revoked.
		resp := &pb.LeaseKeepAliveResponse{Header: s.currentHeader(), ID: r.ID}
		renewing, span := traceRequest(stream.Context(), r)
		resp.TTL, err = renew(renewing, r.ID)
		if isOldRevision(err) { // the leader has newer users and roles
			resp.TTL, err = s.renewAgain(ctx, r, renew)
		}
		span.End()
		if errors.Is(err, lease.ErrNotFound) {
			resp.TTL = 0
		} else if err != nil {
			return toStatus(ctx, err)
		}
		if err := stream.Send(resp); err != nil {
			return err
		}
	}
}

// renewAgain catches up, identifies the caller again, and repeats a renewal.
func (s *leaseServer) renewAgain(ctx context.Context, r *pb.LeaseKeepAliveRequest, renew func(context.Context, int64) (int64, error)) (ttl int64, err error) {
	if err := s.fence(ctx); err != nil {
		return 0, err
	}
	_, err = s.withAuth(ctx, methods[pb.Lease_LeaseKeepAlive_FullMethodName], r, func(ctx context.Context, _ any) (_ any, err error) {
		ttl, err = renew(ctx, r.ID)
		return nil, err
	})
	return ttl, err
}

// LeaseTimeToLive asks the lessor that decides. In a cluster this node must be the
// leader before and after it asks.
func (s *leaseServer) LeaseTimeToLive(ctx context.Context, r *pb.LeaseTimeToLiveRequest) (*pb.LeaseTimeToLiveResponse, error) {
	term := s.cfg.Term()
	if err := s.fence(ctx); err != nil {
		return nil, err
	}
	bounded, cancel := s.withTimeout(ctx)
	defer cancel()
	g, err := s.data.Serving(bounded)
	if err != nil {
		return nil, toStatus(ctx, err)
	}
	l, known, err := g.Lessor.TimeToLive(bounded, r.ID)
	if err != nil {
		return nil, toStatus(ctx, err)
	}
	if s.cfg.Cluster != nil {
		if err := s.fence(ctx); err != nil {
			return nil, err
		}
	}
	if !s.ledSince(term) {
		return nil, rpctypes.ErrGRPCNoLeader
	}
	// The store knows whether the lease exists at the revision in the header. The lessor
	// learns of grants and revocations a moment later.
	resp := s.data.Newest().Store.LeaseTimeToLive(r)
	s.fillHeader(resp.Header)
	if asked := auth.RequestOf(ctx); asked != nil && !auth.IsInternal(ctx) && !s.data.Newest().Store.Auth().HasRole(asked.User, auth.Root) {
		// A key may leave the lease before the answer is checked.
		for _, key := range resp.Keys {
			asked.Keys = append(asked.Keys, auth.Access{Key: key})
		}
	}
	if resp.TTL >= 0 && known {
		// Never negative: −1 would mean that the lease is unknown.
		resp.TTL = int64(max(0, l.Remaining) / time.Second)
	}
	return resp, nil
}

// LeaseLeases lists the leases in the order in which they expire.
func (s *leaseServer) LeaseLeases(context.Context, *pb.LeaseLeasesRequest) (*pb.LeaseLeasesResponse, error) {
	newest := s.data.Newest()
	expiring := newest.Lessor.List()
	place := make(map[int64]int, len(expiring))
	for i, l := range expiring {
		place[l.ID] = i - len(expiring) // a lease that the lessor does not know yet comes last
	}
	resp := newest.Store.LeaseLeases()
	slices.SortStableFunc(resp.Leases, func(a, b *pb.LeaseStatus) int { return cmp.Compare(place[a.ID], place[b.ID]) })
	s.fillHeader(resp.Header)
	return resp, nil
}

// renewLocal renews a lease at this node's lessor, which learns of a revocation a moment
// after clients may have seen it.
func (s *Server) renewLocal(ctx context.Context, id int64) (int64, error) {
	g, err := s.data.Serving(ctx)
	if err != nil {
		return 0, err
	}
	ttl, err := g.Lessor.Renew(ctx, id)
	if err == nil && s.data.Newest().Store.LeaseTimeToLive(&pb.LeaseTimeToLiveRequest{ID: id}).TTL < 0 {
		return 0, lease.ErrNotFound
	}
	return ttl, err
}

// renewAsLeader renews a lease, and makes sure that this node led meanwhile. A node
// that was paused may have been replaced, and the new leader may soon revoke the lease.
func (s *Server) renewAsLeader(ctx context.Context, id int64) (int64, error) {
	term := s.cfg.Term()
	ttl, err := s.renewLocal(ctx, id)
	if err != nil && !errors.Is(err, lease.ErrNotFound) {
		return 0, err
	}
	bounded, cancel := s.withTimeout(ctx)
	defer cancel()
	if err := s.fenceStore(bounded); err != nil {
		return 0, err
	}
	if !s.ledSince(term) {
		return 0, lease.ErrNotPrimary
	}
	if err == nil {
		return ttl, nil
	}
	if _, err := s.renewLocal(ctx, id); err != nil {
		return 0, err
	}
	return s.renewAsLeader(ctx, id) // the lessor has learned of a grant meanwhile
}
