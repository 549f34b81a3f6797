package simulation

import (
	"context"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

const lockPrefix = "/locks/"

// lock is a key with a lease, and what its holder believes.
type lock struct {
	key   []byte
	ttl   time.Duration
	lease int64
	until time.Time // the TTL after the last acknowledged renewal was sent
}

func (l *lock) isHeld() bool { return time.Now().Before(l.until) }

func (c *clients) startLocks() {
	for i, ttl := range []int{15, 40, 60, 60, 90, 90, 120, 150} {
		l := &lock{key: fmt.Append(nil, lockPrefix, i), ttl: time.Duration(ttl) * time.Second}
		c.locks = append(c.locks, l)
		c.w.background(func() { c.hold(l) })
	}
	c.w.background(c.contend)
}

// hold keeps a lock. It may renew the lease just before it expires, which shows a deadline that is too early.
func (c *clients) hold(l *lock) {
	for {
		pause := 2 * time.Second
		if m := c.anyMachine(); l.isHeld() && c.renew(m, l) || !l.isHeld() && c.acquire(m, l) {
			pause = l.ttl/4 + c.jitter(l.ttl/3)
		}
		c.w.sleep(pause)
	}
}

func (c *clients) acquire(m *machine, l *lock) bool {
	began := time.Now()
	lease := grant(m, l.ttl)
	if lease == 0 || !take(m, l.key, lease) {
		return false
	}
	l.lease, l.until = lease, began.Add(l.ttl)
	return true
}

// grant returns 0 if it fails.
func grant(m *machine, ttl time.Duration) int64 {
	return call(m, func(ctx context.Context, l *localClient) (*pb.LeaseGrantResponse, error) {
		return pb.NewLeaseClient(l.ClientConn).LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: int64(ttl.Seconds())})
	}).GetID()
}

func take(m *machine, key []byte, lease int64) bool {
	return call(m, func(ctx context.Context, l *localClient) (*pb.TxnResponse, error) {
		return l.Txn(ctx, &pb.TxnRequest{Compare: []*pb.Compare{isAbsent(key)}, Success: putOp(&pb.PutRequest{Key: key, Lease: lease})})
	}).GetSucceeded()
}

func (c *clients) renew(m *machine, l *lock) bool {
	began := time.Now()
	got := keepAlive(m, l.lease)
	switch {
	case got == nil || !l.isHeld():
		return false
	case got.TTL <= 0:
		c.w.suspect(ruleLease, "%s says that the lease of %s has expired, %v early", m, l.key, time.Until(l.until).Round(time.Second))
		l.until = time.Time{}
		return false
	}
	l.until = began.Add(l.ttl)
	return true
}

func keepAlive(m *machine, lease int64) *pb.LeaseKeepAliveResponse {
	return call(m, func(ctx context.Context, l *localClient) (*pb.LeaseKeepAliveResponse, error) {
		stream, err := pb.NewLeaseClient(l.ClientConn).LeaseKeepAlive(ctx)
		if err != nil {
			return nil, err
		}
		if err := stream.Send(&pb.LeaseKeepAliveRequest{ID: lease}); err != nil {
			return nil, err
		}
		return stream.Recv()
	})
}

// rounding is what a reported TTL may lack.
const rounding = 2 * time.Second

func timeToLive(m *machine, lease int64) *pb.LeaseTimeToLiveResponse {
	return call(m, func(ctx context.Context, l *localClient) (*pb.LeaseTimeToLiveResponse, error) {
		return pb.NewLeaseClient(l.ClientConn).LeaseTimeToLive(ctx, &pb.LeaseTimeToLiveRequest{ID: lease})
	})
}

// agedLeases: a crash does not renew an Event's lease. Its twin is a lease of the same age that was renewed just before.
func (a *actor) agedLeases() {
	m := a.with(wanted)[0]
	event, renewed := grant(m, time.Hour), grant(m, time.Hour)
	a.sleep(70 * time.Second)
	until := time.Now().Add(time.Hour)
	if event == 0 || keepAlive(m, renewed).GetTTL() <= 0 {
		a.fail(ruleRenewal, "all is well, but %s grants or renews no lease", m)
	}
	a.kill()
	left := func(lease int64) (ttl time.Duration) {
		a.within(time.Minute, func() bool {
			ttl = time.Duration(timeToLive(m, lease).GetTTL()) * time.Second
			return ttl != 0
		})
		return ttl
	}
	if ttl := left(renewed); ttl < time.Until(until)-rounding {
		a.fail(ruleLease, "a lease has %v left, and its holder counts on %v", ttl, time.Until(until).Round(time.Second))
	}
	if ttl := left(event); ttl > time.Hour-30*time.Second {
		a.fail(ruleEvents, "an Event has %v left, over a minute after its creation", ttl)
	}
}

// checkDeadlines finds a lease that would expire early, although its holder may yet renew it in time.
func (c *clients) checkDeadlines(m *machine) {
	for _, l := range c.locks {
		held := *l
		got := timeToLive(m, held.lease)
		if left := time.Until(held.until); got != nil && left > time.Duration(max(got.TTL, 0))*time.Second+rounding {
			c.w.suspect(ruleLease, "the lease of %s has %d s left, and its holder counts on %v", l.key, got.TTL, left.Round(time.Second))
		}
	}
}

// contend is a second client, which takes any lock that is free although its holder counts on it.
func (c *clients) contend() {
	for ; ; c.w.sleep(5 * time.Second) {
		m := c.anyMachine()
		taken, _ := list(m, lockPrefix)
		for _, l := range c.locks {
			holder := l.lease
			if taken == nil || taken[string(l.key)] || !l.isHeld() {
				continue
			}
			if own := grant(m, 5*time.Second); own != 0 && take(m, l.key, own) && l.lease == holder && l.isHeld() {
				c.w.suspect(ruleLease, "a second client has got %s, which its holder has for another %v", l.key, time.Until(l.until).Round(time.Second))
				l.until = time.Time{}
			}
		}
	}
}
