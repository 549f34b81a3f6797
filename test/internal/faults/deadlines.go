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

// Deadline asks c, and returns a time that is not after the lease's deadline. It fails the test if the lease would
// expire early.
func (l *LongLease) Deadline(c *clientv3.Client, after string) (deadline time.Time) {
	l.t.Helper()
	for range 2 { // the first request may wait for the takeover, which makes its result vague
		Retry(l.t, "the time to live", func(ctx context.Context) error {
			asked := time.Now()
			resp, err := c.TimeToLive(ctx, l.id)
			if err != nil {
				return err
			}
			left := time.Duration(resp.TTL) * time.Second // rounded down
			if early := time.Until(l.promised) - left - time.Second; early > 0 {
				l.t.Errorf("after %s, a lease would expire %v early", after, early)
			}
			deadline = asked.Add(left)
			return nil
		})
	}
	return deadline
}

// NotRenewedSince fails the test if the lease has got its full TTL at since or later.
func (l *LongLease) NotRenewedSince(since time.Time, c *clientv3.Client, after string) {
	l.t.Helper()
	deadline := l.Deadline(c, after)
	late := deadline.Sub(l.promised).Round(time.Second)
	if deadline.After(since.Add(time.Hour - 2*time.Second)) {
		l.t.Fatalf("%s has renewed a lease: it would expire %v late", after, late)
	}
	l.t.Logf("after %s, a lease would expire %v late", after, late)
}
