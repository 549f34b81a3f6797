package driver

import "sync"

// Health implements Log.Answers for data that can become unavailable.
type Health struct {
	mu   sync.Mutex
	down bool          // mu
	lost chan struct{} // mu; closed when the data becomes unavailable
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

// Set records whether the data is available, and reports whether this has changed.
func (h *Health) Set(ok bool) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.down != ok {
		return false
	}
	if h.down = !ok; ok {
		h.lost = make(chan struct{})
	} else {
		close(h.lost)
	}
	return true
}
