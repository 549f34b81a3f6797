package jobs

import (
	"context"
	"math"
	"sync"
	"time"
)

// Sleep waits for d. It reports false if ctx ends first.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// Limiter keeps a repeated event from flooding the log. The zero value is ready, and safe for concurrent use.
type Limiter struct {
	mu     sync.Mutex
	reason string    // mu; of the last event that was allowed
	at     time.Time // mu; its time
}

// Never is the interval of an event that is logged again only when its reason changes.
const Never time.Duration = math.MaxInt64

// Allow reports whether to log an event: it is the first, its reason has changed, or interval has passed.
func (l *Limiter) Allow(reason string, interval time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.at.IsZero() && reason == l.reason && time.Since(l.at) < interval {
		return false
	}
	l.reason, l.at = reason, time.Now()
	return true
}

// UntilTick returns the time until the clock's next whole second. Loops that poll every second wait for that, and so
// share one wakeup: an idle server spends most of its CPU time on waking up.
func UntilTick() time.Duration { return time.Second - time.Duration(time.Now().Nanosecond()) }
