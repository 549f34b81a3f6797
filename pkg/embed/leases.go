package embed

import (
	"cmp"
	"context"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"

	"github.com/keelson-io/keelson/internal/lease"
	"github.com/keelson-io/keelson/internal/lease/deadlines"
	"github.com/keelson-io/keelson/internal/store"
)

// keeper returns the lessor's role, or nil if the datastore cannot tell who had it before.
func (g *generation) keeper() deadlines.Keeper {
	if n := g.backend.node; n != nil {
		return n.Deadlines()
	}
	if shared := sharedOf(g.data); shared != nil {
		return instanceRole{shared.LessorRole(), g.store}
	}
	role, _ := g.data.(deadlines.Keeper)
	return role
}

// instanceRole is the lessor's role on a shared database, where the store may lack the writes of other instances.
type instanceRole struct {
	database deadlines.Keeper
	store    *store.Store
}

func (r instanceRole) Term(ctx context.Context) (deadlines.Term, error) {
	if err := r.store.Fence(ctx); err != nil {
		return deadlines.Term{}, err
	}
	return r.database.Term(ctx)
}

// Confirm also catches up with revokes, in the same round trip.
func (r instanceRole) Confirm(ctx context.Context) (bool, error) {
	var fencing errgroup.Group
	fencing.Go(func() error { return r.store.Fence(ctx) })
	held, err := r.database.Confirm(ctx)
	return held, cmp.Or(fencing.Wait(), unavailable(ctx, err))
}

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
		return nil, err
	}
	existed, err := s.leases.LeaseExists(ctx, id)
	if err != nil {
		return nil, err
	}
	if noted && !existed {
		if err := s.leases.ForgetLeases(ctx, []int64{id}); err != nil {
			return nil, unavailable(ctx, err)
		}
	}
	resp, err := s.Store.LeaseGrant(ctx, id, ttl)
	if err != nil {
		return nil, err
	}
	if err := s.replaceNotes(ctx, id, time.Duration(ttl)*time.Second, existed); err != nil {
		return nil, fmt.Errorf("%w: %w", store.ErrUnknownOutcome, err)
	}
	return resp, nil
}

// replaceNotes follows a grant. If the earlier lease was revoked just now, its notes were not dropped yet. Otherwise a failover may have
// brought them back, which the renewal reveals.
func (s sharedStore) replaceNotes(ctx context.Context, id int64, ttl time.Duration, revokedJustNow bool) error {
	if !revokedJustNow {
		if renewed, err := s.leases.Notes.RenewLease(ctx, id, ttl); renewed || err != nil {
			return err
		}
	}
	if err := s.leases.ForgetLeases(ctx, []int64{id}); err != nil {
		return err
	}
	_, err := s.leases.Notes.RenewLease(ctx, id, ttl)
	return err
}

// sharedLeases is how the lessors of several instances work together.
type sharedLeases struct {
	lease.Notes
	store *store.Store
}

// LeaseExists implements lease.Shared.
func (s sharedLeases) LeaseExists(ctx context.Context, id int64) (bool, error) {
	if err := s.store.Fence(ctx); err != nil {
		return false, err
	}
	_, ok := s.store.Lease(id)
	return ok, nil
}

// RenewLease implements lease.Notes.
func (s sharedLeases) RenewLease(ctx context.Context, id int64, ttl time.Duration) (bool, error) {
	renewed, err := s.Notes.RenewLease(ctx, id, ttl)
	return renewed, unavailable(ctx, err)
}

// LeaseLeft implements lease.Notes.
func (s sharedLeases) LeaseLeft(ctx context.Context, id int64) (time.Duration, bool, error) {
	left, noted, err := s.Notes.LeaseLeft(ctx, id)
	return left, noted, unavailable(ctx, err)
}

// RenewalLeft implements lease.Notes.
func (s sharedLeases) RenewalLeft(ctx context.Context, id int64) (time.Duration, error) {
	left, err := s.Notes.RenewalLeft(ctx, id)
	return left, unavailable(ctx, err)
}

// unavailable prepares an error of the database for clients, which should try another server.
func unavailable(ctx context.Context, err error) error {
	if err == nil || ctx.Err() != nil {
		return err
	}
	return fmt.Errorf("%w: %w", store.ErrUnavailable, err)
}
