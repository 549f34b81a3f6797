package watch

import (
	"maps"
	"slices"
)

// Recheck cancels the watchers that are no longer allowed (see [Request.Allowed]), without
// waiting for their next events. Call it when rights have changed. It does not block:
// each stream does the work in its next Pop.
func (h *Hub) Recheck() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for s := range h.streams {
		s.recheck.Store(true)
		s.Rouse()
	}
}

// revokeDenied cancels the watchers of s that are no longer allowed.
func (s *Stream) revokeDenied() {
	s.hub.mu.Lock()
	watchers := slices.Collect(maps.Values(s.watchers.byID))
	s.hub.mu.Unlock()
	for _, w := range watchers {
		s.revokeIfDenied(w)
	}
}

// revokeIfDenied reports whether w is no longer allowed. If so, it cancels w and drops
// its queued events.
func (s *Stream) revokeIfDenied(w *watcher) bool {
	if w.allowed == nil {
		return false
	}
	err := w.allowed()
	if err == nil {
		return false
	}
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	defer h.wake()
	if w.state != canceled {
		h.cancel(w, Response{Revision: h.published, CancelReason: err.Error()})
	}
	s.queue.dropAll(w)
	return true
}
