package forward

import (
	"context"
	"errors"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/keelson-io/keelson/internal/lease"
	"github.com/keelson-io/keelson/internal/testaid"
)

// keeper is a leader that has one lease. If it is mute, it never answers.
type keeper struct {
	pb.UnimplementedLeaseServer
	lease, ttl int64
	asked      chan struct{}
	mute       bool
}

func (k *keeper) LeaseKeepAlive(stream pb.Lease_LeaseKeepAliveServer) error {
	for {
		r, err := stream.Recv()
		if err != nil {
			return err
		}
		k.asked <- struct{}{}
		if k.mute {
			<-stream.Context().Done()
			return stream.Context().Err()
		}
		resp := &pb.LeaseKeepAliveResponse{ID: r.ID}
		if r.ID == k.lease {
			resp.TTL = k.ttl
		}
		if err := stream.Send(resp); err != nil {
			return err
		}
	}
}

func startKeeper(t *testing.T, k *keeper) *grpc.ClientConn {
	t.Helper()
	k.asked = make(chan struct{}, 10)
	g := grpc.NewServer()
	pb.RegisterLeaseServer(g, k)
	return serveOn(t, g)
}

// TestRenewals: the current leader renews leases, whichever node that is. A renewal
// stops waiting for a silent leader when another node becomes the leader.
func TestRenewals(t *testing.T) {
	paused, next := &keeper{mute: true}, &keeper{lease: 7, ttl: 30}
	f := startFollower(t, &scriptedLeader{id: 8, conn: startKeeper(t, paused)}, time.Minute)
	r := f.Renewals(func(context.Context, int64) (int64, error) { return 5, nil })
	defer r.End()
	renew := func(id, want int64, wantErr error) {
		t.Helper()
		if ttl, err := r.Renew(testaid.Context(t), id); ttl != want || !errors.Is(err, wantErr) {
			t.Errorf("lease %d: %d, %v, want %d, %v", id, ttl, err, want, wantErr)
		}
	}
	conn := startKeeper(t, next)
	moved := make(chan struct{})
	go func() {
		defer close(moved)
		<-paused.asked
		f.follow(9, conn)
	}()
	renew(7, 30, nil)
	<-moved
	renew(6, 0, lease.ErrNotFound)
	f.mu.Lock()
	f.leader = Leader{ID: testNode, Here: true}
	f.mu.Unlock()
	renew(7, 5, nil)
}

// TestRenewalLeavesDeposedNode: a leader whose disk hangs cannot confirm its role, so its own renewals go to the next one.
func TestRenewalLeavesDeposedNode(t *testing.T) {
	conn := startKeeper(t, &keeper{lease: 7, ttl: 30})
	f := startFollower(t, &scriptedLeader{}, time.Minute)
	f.leader = Leader{ID: testNode, Here: true}
	r := f.Renewals(func(ctx context.Context, _ int64) (int64, error) {
		f.follow(9, conn)
		<-ctx.Done()
		return 0, ctx.Err()
	})
	defer r.End()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	if ttl, err := r.Renew(ctx, 7); ttl != 30 || err != nil {
		t.Errorf("got %d, %v", ttl, err)
	}
}
