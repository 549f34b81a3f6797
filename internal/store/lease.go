package store

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/auth"
)

// Lease is a lease: its id and its time to live in seconds, as granted. All leases of a
// user have the same Owner, and those of nobody have 0.
type Lease struct {
	ID, TTL int64
	Owner   uint64
	Seq     int64 // of the record that has granted it
}

// LeaseGrant grants a lease for ttl seconds. If id is 0, the store chooses one. The
// grant is durable when the error is nil.
func (s *Store) LeaseGrant(ctx context.Context, id, ttl int64) (*pb.LeaseGrantResponse, error) {
	for {
		chosen := id
		if id == 0 {
			chosen = rand.Int64N(1<<63-1) + 1
		}
		resp, err := submitFor(ctx, s, 0, func(ev *evaluation) (*pb.LeaseGrantResponse, error) { return ev.leaseGrant(chosen, ttl) })
		if id == 0 && errors.Is(err, ErrLeaseExists) {
			continue
		}
		s.logLeases(auth.RequestOf(ctx), err)
		return resp, err
	}
}

// LeaseRevoke revokes lease id and deletes its keys.
func (s *Store) LeaseRevoke(ctx context.Context, id int64) (*pb.LeaseRevokeResponse, error) {
	return submitFor(ctx, s, 0, func(ev *evaluation) (*pb.LeaseRevokeResponse, error) { return ev.leaseRevoke(id) })
}

// LeaseExpire is LeaseRevoke, but the lease stays if ctx has ended when the request's
// turn comes. A lessor that lost its role and regained it may have missed renewals.
func (s *Store) LeaseExpire(ctx context.Context, id int64) error {
	return s.submit(ctx, 0, func(ev *evaluation) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		ev.origin.expiry = true
		_, err := ev.leaseRevoke(id)
		return err
	})
}

// Lease returns lease id, if it exists.
func (s *Store) Lease(id int64) (Lease, bool) {
	g, ok := s.current().lease(id)
	if !ok {
		return Lease{}, false
	}
	return g.asLease(), true
}

// LeaseKeys returns the number of keys that are attached to lease id.
func (s *Store) LeaseKeys(id int64) int {
	attached := s.current().attached
	end := attached.Count()
	if id < math.MaxInt64 {
		end = attached.CountBefore(string(leaseKeyOf(id + 1)))
	}
	return end - attached.CountBefore(string(leaseKeyOf(id)))
}

// LeaseTimeToLive returns lease id as it was granted. If r asks for the lease's keys,
// they are in order and read-only. The TTL is −1 if the lease does not exist.
func (s *Store) LeaseTimeToLive(r *pb.LeaseTimeToLiveRequest) *pb.LeaseTimeToLiveResponse {
	st := s.current()
	resp := &pb.LeaseTimeToLiveResponse{Header: &pb.ResponseHeader{Revision: st.revision}, ID: r.ID, TTL: -1}
	g, ok := st.lease(r.ID)
	if !ok {
		return resp
	}
	resp.TTL, resp.GrantedTTL = g.ttl, g.ttl
	if r.Keys {
		for _, name := range st.keysOf(r.ID) {
			resp.Keys = append(resp.Keys, bytesOf(name))
		}
	}
	return resp
}

// LeaseLeases returns the ids of all leases, in order.
func (s *Store) LeaseLeases() *pb.LeaseLeasesResponse {
	st := s.current()
	resp := &pb.LeaseLeasesResponse{Header: &pb.ResponseHeader{Revision: st.revision}}
	st.leases.Ascend("", func(g grant) bool {
		resp.Leases = append(resp.Leases, &pb.LeaseStatus{ID: g.lease.id()})
		return true
	})
	return resp
}

// Leases returns all leases in order of id.
func (s *Store) Leases() []Lease {
	leases := s.current().leases
	all := make([]Lease, 0, leases.Len())
	leases.Ascend("", func(g grant) bool {
		all = append(all, g.asLease())
		return true
	})
	return all
}
