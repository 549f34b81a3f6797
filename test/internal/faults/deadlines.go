package faults

import (
	"context"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// LongLease is a lease of an hour, whose deadline a test follows across takeovers.
type LongLease struct {
	t        testing.TB
	id       clientv3.LeaseID
	promised time.Time // it must live at least until then
}

// NewLongLease grants a LongLease.
func NewLongLease(t testing.TB, c *clientv3.Client) *LongLease {
	t.Helper()
	l := &LongLease{t: t}
	Retry(t, "a lease", func(ctx context.Context) error {
		l.promised = time.Now().Add(time.Hour)
		resp, err := c.Grant(ctx, int64(time.Hour/time.Second))
		if err == nil {
			l.id = resp.ID
		}
		return err
	})
	return l
}

// Renew renews the lease through c.
func (l *LongLease) Renew(c *clientv3.Client) {
	l.t.Helper()
	Retry(l.t, "a renewal", func(ctx context.Context) error {
		l.promised = time.Now().Add(time.Hour)
		_, err := c.KeepAliveOnce(ctx, l.id)
		return err
	})
}

// Left asks c for the lease's remaining time. It fails the test if the lease would expire early.
func (l *LongLease) Left(c *clientv3.Client, after string) (left time.Duration) {
	l.t.Helper()
	Retry(l.t, "the time to live", func(ctx context.Context) error {
		resp, err := c.TimeToLive(ctx, l.id)
		if err == nil {
			left = time.Duration(resp.TTL) * time.Second // rounded down
		}
		return err
	})
	if early := time.Until(l.promised) - left - time.Second; early > 0 {
		l.t.Errorf("after %s, a lease would expire %v early", after, early)
	}
	return left
}

// KeptItsTime follows Age and a takeover. It fails the test if the takeover has renewed the lease.
func (l *LongLease) KeptItsTime(c *clientv3.Client, after string) {
	l.t.Helper()
	if left := l.Left(c, after); left > time.Hour-checkpoints {
		l.t.Fatalf("%s has renewed a lease: it has %v left", after, left)
	}
}

// checkpoints is the interval of the lessor's checkpoints.
const checkpoints = 30 * time.Second

// Age waits until a checkpoint lists the leases that exist now. No client can see a checkpoint, so there is no signal to wait for.
func Age(t testing.TB, c *clientv3.Client) {
	t.Helper()
	time.Sleep(2*checkpoints + 5*time.Second)
	Retry(t, "a write", func(ctx context.Context) error {
		_, err := c.Put(ctx, "/aged", "")
		return err
	})
}
