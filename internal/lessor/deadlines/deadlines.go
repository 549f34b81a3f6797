// Package deadlines passes the deadlines of leases from one lessor to the next, so that a takeover does not renew them.
// replica.go and leader.go do this in the memory of a cluster's nodes, and shared.go in a shared database.
//
// Invariant: a renewal is acknowledged only when every later lessor will either find a deadline that covers it, or
// know that it has found none. A lease without such a deadline gets its full TTL, so none expires early.
//
// Servers exchange durations and never compare their clocks. A message that is delayed makes a deadline later.
package deadlines

import (
	"context"
	"time"
)

const (
	// grace is how long a holder gets to renew its lease after a takeover, unless the TTL is shorter.
	grace = 30 * time.Second

	// longest is the longest TTL whose deadline is passed on. Clocks and databases cannot hold much more.
	longest = 100 * 365 * 24 * time.Hour
)

// Lease is a granted lease.
type Lease struct {
	ID  int64
	Seq int64 // of its grant, which tells it from earlier leases with the same ID
	TTL time.Duration
}

// Keeper passes on the deadlines of one server's lessor.
type Keeper interface {
	// Begin starts a term, which lasts until ctx ends. It collects what earlier lessors have left. Terms must not overlap.
	Begin(ctx context.Context) Term
}

// Term is the time in which one lessor keeps the deadlines. The lessor calls Inherit for each lease, and then Run.
// The methods are safe for concurrent use. Only Run and Await block.
type Term interface {
	// Inherit returns the time that a lease has left, at most its TTL.
	Inherit(Lease) time.Duration
	// Restart notes that a lease was granted or renewed, and so has its full TTL.
	Restart(Lease)
	// Drop notes that a lease is revoked.
	Drop(id int64)
	// Await follows Restart, and returns true once the renewal may be acknowledged. It returns false if
	// another lessor has taken over.
	Await(ctx context.Context, id int64) (bool, error)
	// Run passes the deadlines on until the term ends.
	Run(ctx context.Context)
}

// deadline is the time before which a lease must not expire.
type deadline struct {
	seq    int64
	at     time.Time
	spared bool // a takeover has given it the grace since its last renewal
}

func fullTTL(l Lease, now time.Time) deadline { return deadline{seq: l.Seq, at: now.Add(l.TTL)} }

// inherit returns the deadline of l after a takeover at now. d is the one that the previous lessor has left, if any, and
// served is the last time at which that lessor is known to have worked.
//
// A lease that is close to its end gets the grace once. After that, takeovers only give back the time without a lessor.
// So its holder always has the whole grace to renew it, and an abandoned lease expires however often the lessor changes.
func inherit(l Lease, d deadline, served, now time.Time) deadline {
	if d.at.IsZero() || d.seq != l.Seq || l.TTL > longest {
		return fullTTL(l, now)
	}
	left, least := min(d.at.Sub(now), l.TTL), min(grace, l.TTL)
	switch {
	case left >= least:
	case d.spared:
		left = max(left, min(d.at.Sub(served), least))
	default:
		left, d.spared = least, true
	}
	d.at = now.Add(left)
	return d
}
