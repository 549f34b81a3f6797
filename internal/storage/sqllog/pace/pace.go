// Package pace limits how long one server of a shared database makes the others wait for the write lock.
package pace

import (
	"context"
	"math"
	"sync"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
)

const (
	// TransferTime is how long a transfer under the lock should take at most.
	TransferTime = 250 * time.Millisecond

	// MinBudget is always allowed, and shows a link's delay rather than its bandwidth.
	MinBudget Budget = 8 << 10
	unlimited Budget = math.MaxInt32

	// Holds of more than briskHold get one part in lockShare of the time, so that most other writes meet none.
	briskHold = 50 * time.Millisecond
	lockShare = 4
	maxRest   = 4 * time.Second

	slowUpload = time.Second
)

// Budget is the number of bytes that one direction of the link carries within TransferTime.
type Budget int64

// after returns the budget after a transfer. It grows in steps, because links allow short bursts.
func (b Budget) after(bytes int64, took time.Duration) Budget {
	fits := float64(bytes) * TransferTime.Seconds() / max(took, time.Microsecond).Seconds()
	switch {
	case took <= TransferTime:
		return max(b, Budget(min(fits, 4*float64(bytes), float64(unlimited))))
	case Budget(bytes) <= MinBudget:
		return b
	}
	return min(b, max(MinBudget, Budget(fits)))
}

// Hold is a transaction that keeps the lock while the database waits for this server.
type Hold struct {
	Silence time.Duration // after which the database ends the session
	Large   bool          // it is for a large request, so other servers must not end it earlier
	Staged  int           // the number of values that were sent before the lock was taken

	// The driver sets these, in microseconds on any one clock. They exclude the wait for the lock and the
	// commit, which are not this server's fault.
	Locked, Done int64

	Began          time.Time
	Sent, Received int64 // bytes
}

// Pace is what a server has learned from its holds and transfers.
type Pace struct {
	Up, Down Budget
	Held     time.Duration // by the last hold; 0 if it did not get the lock
	WasCut   bool          // that hold lost its connection
	Resume   time.Time     // the next hold must wait until then
	Slow     time.Time     // when the server last had to let others go first, or took seconds to stage its values

	wasSlow bool
}

// after returns the pace after h, which has ended at now.
func (p Pace) after(h *Hold, cut bool, now time.Time) Pace {
	took := now.Sub(h.Began)
	p.WasCut, p.Held = cut, 0
	switch {
	case h.Locked != 0 && h.Done != 0:
		p.Held = min(time.Duration(h.Done-h.Locked)*time.Microsecond, took)
		p.Up, p.Down = p.Up.after(h.Sent, p.Held), p.Down.after(h.Received, p.Held)
	case cut && h.Sent > 0:
		p.Held = min(h.Silence, took)
		p.Up = min(p.Up, p.Up.after(h.Sent, took))
	}
	// One slow hold may be a pause of the database. Time spent in the queue or in the commit counts as rest, so a
	// database that is slow for everybody causes none.
	rest := min(lockShare*p.Held-took, maxRest)
	slow := p.Held > briskHold && rest > 0 && !h.Large
	if slow && p.wasSlow {
		p.Resume, p.Slow = now.Add(rest), now
	}
	p.wasSlow = slow
	return p
}

// Tracker keeps a server's Pace. It is safe for concurrent use.
type Tracker struct {
	mu   sync.Mutex
	pace Pace // mu
}

// NewTracker returns a Tracker that assumes a healthy link.
func NewTracker() *Tracker { return &Tracker{pace: Pace{Up: unlimited, Down: unlimited}} }

// Now returns the current pace.
func (t *Tracker) Now() Pace {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.pace
}

// Rest precedes a hold, and waits until Pace.Resume.
func (t *Tracker) Rest(ctx context.Context) {
	if rest := time.Until(t.Now().Resume); rest > 0 {
		jobs.Sleep(ctx, rest)
	}
}

// Held records a hold that has just ended. cut means that it has lost its connection.
func (t *Tracker) Held(h *Hold, cut bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.pace = t.pace.after(h, cut, time.Now())
}

// Transferred records a round trip that has not held the lock.
func (t *Tracker) Transferred(sent, received int64, began time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	took := time.Since(began)
	t.pace.Up, t.pace.Down = t.pace.Up.after(sent, took), t.pace.Down.after(received, took)
}

// Staged is Transferred for values that were sent before a hold.
func (t *Tracker) Staged(sent int64, began time.Time) {
	t.Transferred(sent, 0, began)
	t.mu.Lock()
	defer t.mu.Unlock()
	if time.Since(began) > slowUpload {
		t.pace.Slow = time.Now()
	}
}
