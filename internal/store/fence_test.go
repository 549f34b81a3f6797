package store

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/eventlog/memlog"
	"github.com/keelson-io/keelson/internal/testaid"
)

// heldApply opens a store, and returns a listener whose OnApply stops at the first
// batch until hold is closed. seen is closed when it has stopped.
func heldApply(t *testing.T) (s *Store, held Listener, seen, hold chan struct{}) {
	t.Helper()
	hold, seen = make(chan struct{}), make(chan struct{})
	s, err := Open(t.Context(), new(memlog.Disk).Open(nil), Options{Logger: testaid.NoLog()})
	if err != nil {
		t.Fatal(err)
	}
	var once sync.Once
	return s, Listener{OnApply: func(Applied) {
		once.Do(func() {
			close(seen)
			<-hold
		})
	}}, seen, hold
}

// TestFenceAfterOnApply: whoever has waited for a revision finds leases and watchers at
// that revision too, since OnApply has returned.
func TestFenceAfterOnApply(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, held, seen, hold := heldApply(t)
		ctx, cancel := context.WithCancel(t.Context())
		stopped := make(chan error, 1)
		go func() { stopped <- s.Run(ctx, held) }()
		go func() { _, _ = s.Put(ctx, &pb.PutRequest{Key: []byte("k")}) }()
		<-seen
		if resp, err := s.Range(ctx, &pb.RangeRequest{Key: []byte("k"), Serializable: true}); err != nil || resp.Header.Revision != 2 {
			t.Fatalf("the state is not visible: %v, %v", resp, err)
		}
		returned := make(chan error, 2)
		go func() { returned <- s.Fence(ctx) }()
		go func() { returned <- s.Reach(ctx, 2) }()
		synctest.Wait()
		if n := len(returned); n > 0 {
			t.Errorf("%d of Fence and Reach have returned before OnApply", n)
		}
		close(hold)
		for range 2 {
			if err := <-returned; err != nil {
				t.Error(err)
			}
		}
		cancel()
		if err := <-stopped; err != nil {
			t.Error(err)
		}
	})
}

// TestLeaseExpire: a lessor that has lost its role revokes nothing, although it had the
// role when it began.
func TestLeaseExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, held, seen, hold := heldApply(t)
		ctx, cancel := context.WithCancel(t.Context())
		stopped := make(chan error, 1)
		go func() { stopped <- s.Run(ctx, held) }()
		go func() { _, _ = s.LeaseGrant(ctx, 1, 60) }()
		<-seen // the committer is busy: further requests queue up
		counts, end := context.WithCancel(ctx)
		revoked := make(chan error, 1)
		go func() { revoked <- s.LeaseExpire(counts, 1) }()
		synctest.Wait()
		end()
		if err := <-revoked; !errors.Is(err, context.Canceled) {
			t.Errorf("LeaseExpire: %v", err)
		}
		close(hold)
		if _, err := s.Put(ctx, &pb.PutRequest{Key: []byte("k"), Lease: 1}); err != nil {
			t.Errorf("the lease was revoked: %v", err)
		}
		if err := s.LeaseExpire(ctx, 1); err != nil {
			t.Errorf("LeaseExpire: %v", err)
		}
		if _, ok := s.Lease(1); ok {
			t.Error("the lease was not revoked")
		}
		cancel()
		if err := <-stopped; err != nil {
			t.Error(err)
		}
	})
}
