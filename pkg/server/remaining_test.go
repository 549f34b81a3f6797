package server

import (
	"context"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/lease"
	"github.com/keelson-io/keelson/internal/testaid"
)

// TestRemainingNotNegative: an expired lease that is not revoked yet has 0 seconds
// left. A negative number would mean that it is unknown.
func TestRemainingNotNegative(t *testing.T) {
	clock := new(manualClock)
	revoking := make(chan struct{}, 1)
	lessor := lease.New(func(ctx context.Context, _ int64) error {
		revoking <- struct{}{}
		<-ctx.Done() // the log does not answer
		return ctx.Err()
	}, lease.Options{Clock: clock, Logger: testaid.NoLog()})
	m := startMember(t, memberOptions{lessor: func(Lessor) Lessor { return lessor }})
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- lessor.Run(ctx) }()
	defer func() { // must happen before the member is stopped
		cancel()
		if err := <-ended; err != nil {
			t.Errorf("the end of the lessor: %v", err)
		}
	}()
	if _, err := m.store.LeaseGrant(t.Context(), 7, 10); err != nil {
		t.Fatal(err)
	}
	lessor.Granted(7, 10, 0)
	for expired := false; !expired; {
		clock.advance(25 * time.Second) // the lease's time may have begun only now
		select {
		case <-revoking:
			expired = true
		case <-time.After(time.Millisecond):
		}
	}
	clock.advance(25 * time.Second)
	if l, ok := lessor.Remaining(7); !ok || l.Remaining >= 0 {
		t.Fatalf("the lease has not expired: %v, %v", l, ok)
	}
	resp, err := m.lease.LeaseTimeToLive(testaid.Context(t), &pb.LeaseTimeToLiveRequest{ID: 7})
	if err != nil || resp.TTL != 0 || resp.GrantedTTL != 10 {
		t.Errorf("got %v, %v; want a TTL of 0", resp, err)
	}
}
