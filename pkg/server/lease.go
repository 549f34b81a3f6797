package server

import (
	"cmp"
	"context"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/lease"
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
