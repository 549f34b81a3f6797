package driver

import (
	"sync"
	"time"
)

// Health implements Log.Answers for data that can become unavailable.
type Health struct {
	mu    sync.Mutex
	down  bool          // mu
	since time.Time     // mu; when down last changed
	lost  chan struct{} // mu; closed when the data becomes unavailable
}

// NewHealth returns a Health that starts as available.
func NewHealth() *Health { return &Health{lost: make(chan struct{})} }

// Answers reports whether the data is available, and returns a channel that is closed when
// it becomes unavailable.
func (h *Health) Answers() (lost <-chan struct{}, ok bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.lost, !h.down
}

// Outage returns how long the data has been unavailable, or 0 if it is available.
func (h *Health) Outage() time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.down {
		return 0
	}
	return time.Since(h.since)
}

// Set records whether the data is available, and reports whether this has changed.
func (h *Health) Set(ok bool) bool { return h.SetSince(ok, time.Now()) }

// SetSince is Set for a state that began earlier.
func (h *Health) SetSince(ok bool, since time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.down != ok {
		return false
	}
	h.down, h.since = !ok, since
	if ok {
		h.lost = make(chan struct{})
	} else {
		close(h.lost)
	}
	return true
}
