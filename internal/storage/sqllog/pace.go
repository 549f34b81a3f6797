package sqllog

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/pkg/eventlog"
)

const (
	// transferTime is how long a transfer under the head's lock should take at most.
	transferTime = 250 * time.Millisecond

	// A transfer of minBudget is always allowed, and shows a link's delay rather than its bandwidth.
	minBudget budget = 8 << 10
	unlimited budget = math.MaxInt32

	// A healthy instance holds the lock for less than briskHold, plus its transfers at briskRate.
	briskHold = 25 * time.Millisecond
	briskRate = 32 << 20 // bytes per second

	// Slower holds get one part in lockShare of the time, so that most other writes meet none.
	lockShare = 4
	// restCredit is the rest that an instance may owe, so that a single hiccup costs nothing.
	restCredit = time.Second
	// maxRest is how long the committer sleeps. It spends a longer rest following the log and trying plain appends.
	maxRest = time.Second
)

// budget is the number of bytes that one direction of the link carries within transferTime.
type budget int64

// after returns the budget after a transfer. It grows in steps, because links allow short bursts.
func (b budget) after(bytes int64, took time.Duration) budget {
	fits := float64(bytes) * transferTime.Seconds() / max(took, time.Microsecond).Seconds()
	switch {
	case took <= transferTime:
		return max(b, budget(min(fits, 4*float64(bytes), float64(unlimited))))
	case budget(bytes) <= minBudget:
		return b
	}
	return min(b, max(minBudget, budget(fits)))
}

// Hold is a transaction that keeps the head's lock while the database waits for this instance.
type Hold struct {
	Silence time.Duration // after which the database ends the session
	Staged  int           // the number of values that Conn.Stage has sent

	// The driver sets these, in microseconds on any one clock. They exclude the wait for the lock and the
	// commit, which are not this instance's fault.
	Locked, Done int64

	rebase         bool
	began          time.Time
	sent, received int64 // bytes
}

// pace limits how much this instance makes the others wait, judging by its earlier holds and transfers.
type pace struct {
	up, down   budget
	wasCut     bool      // the last hold lost its connection
	slowRebase bool      // the last rebase was not brisk
	repaid     time.Time // when the slow holds so far will amount to no more than their share
	slow       time.Time // when the instance last had to let others go first, or took seconds to stage its values
}

// after returns the pace after h, which has ended at now.
func (p pace) after(h *Hold, cut bool, now time.Time) pace {
	held := min(time.Duration(h.Done-h.Locked)*time.Microsecond, now.Sub(h.began))
	p.wasCut = cut
	switch {
	case h.Locked != 0 && h.Done != 0:
		p.up, p.down = p.up.after(h.sent, held), p.down.after(h.received, held)
	case (cut || h.Locked != 0) && now.Sub(h.began) >= TurnSilence: // the end of the hold went unanswered
		held = now.Sub(h.began)
		p.up, p.down = minBudget, minBudget
	default:
		return p
	}
	brisk := held <= briskHold+time.Duration(h.sent+h.received)*time.Second/briskRate
	if h.rebase {
		p.slowRebase = !brisk
	}
	// An instance that waits as long for the others, or for the database, is no slower than they are. Its own
	// link accounts for the hold and about one more round trip.
	if waited := now.Sub(h.began) - 2*held; waited > 0 {
		p.repaid = p.repaid.Add(-lockShare * waited)
	}
	if brisk {
		return p
	}
	if locked := now.Add(-held); p.repaid.Before(locked) {
		p.repaid = locked
	}
	p.repaid = p.repaid.Add(lockShare * min(held, MaxSilence))
	return p
}

// rest returns how long the next hold must wait.
func (p pace) rest(now time.Time) time.Duration { return max(0, p.repaid.Sub(now.Add(restCredit))) }

func (l *Log) currentPace() pace {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.pace
}

// noteHold records a hold that has ended with err.
func (l *Log) noteHold(h *Hold, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	cut := err != nil && !IsFinal(err, eventlog.ErrRejected) || errors.Is(err, eventlog.ErrUnknown)
	l.pace = l.pace.after(h, cut, time.Now())
}

// noteTransfer records a round trip that has not held the lock.
func (l *Log) noteTransfer(sent, received int64, began time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	took := time.Since(began)
	l.pace.up, l.pace.down = l.pace.up.after(sent, took), l.pace.down.after(received, took)
}

// awaitShare reports whether this instance may hold the lock now.
func (l *Log) awaitShare(ctx context.Context) bool {
	rest := l.currentPace().rest(time.Now())
	if rest > 0 {
		l.noteSlow()
	}
	if rest > maxRest {
		l.Monitor.Warn(l.Logger, "this instance was slow while it held the write lock, so it lets others go first: check its link and its CPU")
		return false
	}
	return rest == 0 || jobs.Sleep(ctx, rest)
}

func (l *Log) noteSlow() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.pace.slow = time.Now()
}

// Slow reports whether this instance's link or CPU has held up its writes in the last minute.
func (r roster) Slow() bool { return time.Since(r.log.currentPace().slow) < time.Minute }

func rowBytes(rows []eventlog.Row) (bytes int64) {
	for i := range rows {
		bytes += RowOverhead + rows[i].Bytes()
	}
	return bytes
}
