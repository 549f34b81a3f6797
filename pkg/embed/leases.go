package embed

import (
	"context"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/pkg/store"
)

// sharedStore is the store of a shared database, as the server uses it.
type sharedStore struct {
	*store.Store
	leases sharedLeases
}

// LeaseGrant drops the notes that an earlier lease with the same ID has left behind. An old
// renewal would keep the new lease alive, and an old expiry would make the next lessor revoke it.
func (s sharedStore) LeaseGrant(ctx context.Context, id, ttl int64) (*pb.LeaseGrantResponse, error) {
	if id == 0 { // random IDs do not repeat
		return s.Store.LeaseGrant(ctx, id, ttl)
	}
	// The notes are read first, so that those of a concurrent grant do not look stale.
	_, noted, err := s.leases.LeaseLeft(ctx, id)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", store.ErrUnavailable, err)
	}
	existed, err := s.leases.LeaseExists(ctx, id)
	if err != nil {
		return nil, err
	}
	if noted && !existed {
		if err := s.leases.ForgetLeases(ctx, []int64{id}); err != nil {
			return nil, fmt.Errorf("%w: %w", store.ErrUnavailable, err)
		}
	}
	resp, err := s.Store.LeaseGrant(ctx, id, ttl)
	if err == nil && existed { // the earlier lease was revoked just now
		if err := s.leases.ForgetLeases(ctx, []int64{id}); err != nil {
			return nil, fmt.Errorf("%w: %w", store.ErrUnknownOutcome, err)
		}
	}
	return resp, err
}
