package server

import (
	"context"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/testaid"
)

// distantStore needs a round trip for each fence.
type distantStore struct{ Store }

func (s distantStore) Fence(ctx context.Context) error {
	time.Sleep(20 * time.Millisecond)
	return s.Store.Fence(ctx)
}

// TestRenewalsShareRoundTrips: the leader confirms its role once for a single renewal, and once for all that wait on a stream,
// also on a follower's stream. The answers keep their order.
func TestRenewalsShareRoundTrips(t *testing.T) {
	const leases, renewals = 10, 5000
	p := startPair(t, func(_ int, opt *memberOptions) {
		wrap := opt.wrap
		opt.wrap = func(s Store) Store { return distantStore{wrap(s)} }
	})
	ctx := testaid.Context(t)
	for id := range int64(leases) {
		_, err := p[0].lease.LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: id + 1, TTL: 1001 + id})
		testaid.Must(t, err)
	}
	for _, m := range p {
		for count, most := range map[int64]int64{1: 1, renewals: renewals / 10} {
			stream, err := m.lease.LeaseKeepAlive(ctx)
			testaid.Must(t, err)
			before := p[0].fences.Load()
			sent := make(chan error, 1)
			go func() {
				for i := int64(0); i < count && err == nil; i++ {
					err = stream.Send(&pb.LeaseKeepAliveRequest{ID: 1 + i%(leases+1)})
				}
				sent <- err
			}()
			for i := range count {
				id, ttl := 1+i%(leases+1), int64(0)
				if id <= leases {
					ttl = 1000 + id
				}
				if resp, err := stream.Recv(); err != nil || resp.ID != id || resp.TTL != ttl {
					t.Fatalf("renewal %d, of lease %d: %v, %v", i, id, resp, err)
				}
			}
			testaid.Must(t, <-sent)
			if got := p[0].fences.Load() - before; got < 1 || got > most {
				t.Errorf("%d renewals through member %d: %d round trips, want 1 to %d", count, m.at, got, most)
			}
		}
	}
}
