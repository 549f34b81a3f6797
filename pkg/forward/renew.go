package forward

import (
	"context"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/keelson-io/keelson/pkg/lease"
)

// Renewals renews the leases of one client at the leader, which is this node or another
// one.
type Renewals struct {
	node       *Node
	renewLocal func(ctx context.Context, id int64) (int64, error)

	leader uint64 // the node that stream goes to
	stream pb.Lease_LeaseKeepAliveClient
	cancel context.CancelFunc
}

// Renewals returns the lease renewer for one client. here renews a lease while this node is
// the leader, and returns lease.ErrNotPrimary once it is not.
func (n *Node) Renewals(here func(ctx context.Context, id int64) (int64, error)) *Renewals {
	return &Renewals{node: n, renewLocal: here}
}

// Renew renews a lease and returns its TTL. The error is lease.ErrNotFound,
// lease.ErrNotPrimary, the error of ctx, an error of the local renewal, or an authorization
// error from the leader. Calls must not overlap.
func (r *Renewals) Renew(ctx context.Context, id int64) (int64, error) {
	limit := time.NewTimer(r.node.cfg.Timeout)
	defer limit.Stop()
	for {
		leader, changed := r.node.cfg.Cluster.Leader()
		ttl, err := int64(0), lease.ErrNotPrimary
		switch {
		case leader.Here:
			ttl, err = r.renewHere(ctx, changed, id)
		case IsForwarded(ctx):
			return 0, err
		case leader.Conn != nil:
			ttl, err = r.forward(ctx, leader, changed, id)
		}
		if err == nil || errors.Is(err, lease.ErrNotFound) || isAuthError(err) || leader.Here && !errors.Is(err, lease.ErrNotPrimary) {
			return ttl, err
		}
		select { // renewing twice does no harm
		case <-changed:
		case <-time.After(retryInterval):
		case <-ctx.Done():
			return 0, ctx.Err()
		case <-limit.C:
			return 0, lease.ErrNotPrimary
		}
	}
}

// renewHere renews a lease on this node, while it is the leader. One whose disk hangs could not finish afterwards.
func (r *Renewals) renewHere(ctx context.Context, changed <-chan struct{}, id int64) (int64, error) {
	leading, cancel := until(ctx, changed)
	defer cancel()
	ttl, err := r.renewLocal(leading, id)
	if err != nil && leading.Err() != nil {
		return 0, lease.ErrNotPrimary
	}
	return ttl, err
}

// isAuthError reports whether err is an authorization failure.
func isAuthError(err error) bool {
	return errors.Is(err, rpctypes.ErrGRPCAuthOldRevision) || errors.Is(err, rpctypes.ErrGRPCPermissionDenied) || errors.Is(err, rpctypes.ErrGRPCUserEmpty)
}

// forward lets the leader renew a lease, while it is the leader.
func (r *Renewals) forward(ctx context.Context, leader Leader, changed <-chan struct{}, id int64) (int64, error) {
	if r.stream == nil || r.leader != leader.ID {
		r.End()
		ctx, cancel := context.WithCancel(r.node.Outgoing(ctx))
		stream, err := pb.NewLeaseClient(leader.Conn).LeaseKeepAlive(ctx)
		if err != nil {
			cancel()
			return 0, err
		}
		r.leader, r.stream, r.cancel = leader.ID, stream, cancel
	}
	type answer struct {
		resp *pb.LeaseKeepAliveResponse
		err  error
	}
	answers := make(chan answer, 1)
	go func(stream pb.Lease_LeaseKeepAliveClient) {
		_ = stream.Send(&pb.LeaseKeepAliveRequest{ID: id}) // if it fails, Recv returns the reason
		resp, err := stream.Recv()
		answers <- answer{resp, err}
	}(r.stream)
	limit := time.NewTimer(r.node.cfg.Timeout)
	defer limit.Stop()
	err := lease.ErrNotPrimary
	select {
	case a := <-answers:
		if a.err == nil && a.resp.TTL <= 0 {
			return 0, lease.ErrNotFound
		}
		if err = a.err; err == nil {
			return a.resp.TTL, nil
		}
	case <-changed: // a paused leader does not answer
	case <-limit.C:
	}
	r.End()
	return 0, err
}

// End ends the stream to the leader.
func (r *Renewals) End() {
	if r.stream != nil {
		r.cancel()
		r.stream = nil
	}
}
