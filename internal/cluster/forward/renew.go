package forward

import (
	"context"
	"errors"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/keelson-io/keelson/internal/lease"
)

// RenewFunc renews leases, and returns their TTLs, with 0 for a lease that does not exist. Unless it fails, it
// answers for the first lease, and for as many of the following ones as it can.
type RenewFunc = func(ctx context.Context, ids []int64) (ttls []int64, err error)

// Renewals renews the leases of one client at the leader, which is this node or another
// one.
type Renewals struct {
	node       *Node
	renewLocal RenewFunc

	leader uint64 // the node that stream goes to
	stream pb.Lease_LeaseKeepAliveClient
	cancel context.CancelFunc
}

// BatchedRenewals returns the lease renewer for one client. here renews leases while this node is
// the leader, and returns lease.ErrNotPrimary once it is not.
func (n *Node) BatchedRenewals(here RenewFunc) *Renewals {
	return &Renewals{node: n, renewLocal: here}
}

// Renewals is BatchedRenewals for a function that renews one lease, or returns lease.ErrNotFound.
func (n *Node) Renewals(here func(ctx context.Context, id int64) (int64, error)) *Renewals {
	return n.BatchedRenewals(func(ctx context.Context, ids []int64) ([]int64, error) {
		ttl, err := here(ctx, ids[0])
		if errors.Is(err, lease.ErrNotFound) {
			return []int64{0}, nil
		}
		return []int64{ttl}, err
	})
}

// Renew is RenewBatch for one lease. It returns lease.ErrNotFound if that does not exist.
func (r *Renewals) Renew(ctx context.Context, id int64) (int64, error) {
	ttls, err := r.RenewBatch(ctx, []int64{id})
	if err != nil {
		return 0, err
	}
	if ttls[0] <= 0 {
		return 0, lease.ErrNotFound
	}
	return ttls[0], nil
}

// RenewBatch is a RenewFunc. The error is lease.ErrNotPrimary, the error of ctx, an error of the
// local renewal, or an authorization error from the leader. Calls must not overlap.
func (r *Renewals) RenewBatch(ctx context.Context, ids []int64) ([]int64, error) {
	limit := time.NewTimer(r.node.cfg.Timeout)
	defer limit.Stop()
	for {
		leader, changed := r.node.cfg.Cluster.Leader()
		var ttls []int64
		err := lease.ErrNotPrimary
		switch {
		case leader.Here:
			ttls, err = r.renewHere(ctx, changed, ids)
		case IsForwarded(ctx):
			return nil, err
		case leader.Conn != nil:
			ttls, err = r.forward(ctx, leader, changed, ids)
		}
		if err == nil || isAuthError(err) || leader.Here && !errors.Is(err, lease.ErrNotPrimary) {
			return ttls, err
		}
		select { // renewing twice does no harm
		case <-changed:
		case <-time.After(retryInterval):
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-limit.C:
			return nil, lease.ErrNotPrimary
		}
	}
}

// renewHere renews leases on this node, while it is the leader. One whose disk hangs could not finish afterwards.
func (r *Renewals) renewHere(ctx context.Context, changed <-chan struct{}, ids []int64) ([]int64, error) {
	leading, cancel := until(ctx, changed)
	defer cancel()
	ttls, err := r.renewLocal(leading, ids)
	if err != nil && leading.Err() != nil {
		return nil, lease.ErrNotPrimary
	}
	return ttls, err
}

// isAuthError reports whether err is an authorization failure.
func isAuthError(err error) bool {
	return errors.Is(err, rpctypes.ErrGRPCAuthOldRevision) || errors.Is(err, rpctypes.ErrGRPCPermissionDenied) || errors.Is(err, rpctypes.ErrGRPCUserEmpty)
}

// forward lets the leader renew leases, while it is the leader.
func (r *Renewals) forward(ctx context.Context, leader Leader, changed <-chan struct{}, ids []int64) ([]int64, error) {
	if r.stream == nil || r.leader != leader.ID {
		r.End()
		ctx, cancel := context.WithCancel(r.node.Outgoing(ctx))
		stream, err := pb.NewLeaseClient(leader.Conn).LeaseKeepAlive(ctx)
		if err != nil {
			cancel()
			return nil, err
		}
		r.leader, r.stream, r.cancel = leader.ID, stream, cancel
	}
	bounded, cancel := context.WithTimeout(ctx, r.node.cfg.Timeout)
	defer cancel()
	leading, stop := until(bounded, changed) // a paused leader does not answer
	defer stop()
	keep := context.AfterFunc(leading, r.cancel)
	ttls, err := exchange(r.stream, r.cancel, ids)
	if !keep() || err != nil {
		r.End()
	}
	if len(ttls) > 0 {
		return ttls, nil
	}
	return nil, err
}

// exchange sends all renewals without waiting, and returns the answers up to the first error. cancel ends the stream.
func exchange(stream pb.Lease_LeaseKeepAliveClient, cancel func(), ids []int64) ([]int64, error) {
	var sending sync.WaitGroup
	defer sending.Wait()
	sending.Go(func() {
		for _, id := range ids {
			if stream.Send(&pb.LeaseKeepAliveRequest{ID: id}) != nil {
				return // Recv returns the reason
			}
		}
	})
	ttls := make([]int64, 0, len(ids))
	for range ids {
		resp, err := stream.Recv()
		if err != nil {
			cancel()
			return ttls, err
		}
		ttls = append(ttls, max(resp.TTL, 0))
	}
	return ttls, nil
}

// End ends the stream to the leader.
func (r *Renewals) End() {
	if r.stream != nil {
		r.cancel()
		r.stream = nil
	}
}
