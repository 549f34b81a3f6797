package watch

import "time"

// A consistent read from kube-apiserver's cache waits until the cache's watch has reached
// the store's revision. kube-apiserver requests progress for it at once, unless it has done
// so in the last 100 ms: then the read waits for the rest of that time.
//
// So the hub follows up on a progress request. For 100 ms, it notifies the stream's
// progress_notify watchers of new revisions without being asked again:
//
//	client   request ───────────────── cannot ask ─────────────────▶ request
//	hub      answer   notification   notification     notification   answer
//
// This involves only the server that has the watch, wherever the reads and writes arrive.
//
// The cache can then be newer than the last consistent read. The API allows that, but Kubernetes' cacher test
// TestLists/…/ConsistentList does not expect it.
const (
	followUpWindow = 100 * time.Millisecond

	// followUpPause is the least time between a stream's follow-ups. It limits what a
	// request costs the server and the client when there are thousands of writes a second.
	followUpPause = 4 * time.Millisecond

	// maxFollowed is the most progress_notify watchers that a stream with follow-ups may
	// have, so that one request cannot cause thousands of messages. A cache has one.
	maxFollowed = 8
)

// followUp is the state of a stream's follow-ups. Guarded by Hub.mu.
//
// Invariant: a stream that is paused is not in Hub.following.
type followUp struct {
	until  time.Time
	paused bool
}

// startFollowUps opens or extends the window of s. The caller holds h.mu.
func (h *Hub) startFollowUps(s *Stream) {
	if n := len(s.watchers.notify); n == 0 || n > maxFollowed || s.closed || h.opt.NoFollowUps {
		return
	}
	s.followUp.until = time.Now().Add(followUpWindow)
	if !s.followUp.paused {
		h.following[s] = struct{}{}
	}
}

// followUp notifies the watchers of s that do not know the published revision, or ends
// the follow-ups if their window has passed. The caller holds h.mu, and has queued all
// published events.
func (h *Hub) followUp(s *Stream) {
	if len(s.watchers.notify) > maxFollowed || time.Now().After(s.followUp.until) {
		delete(h.following, s)
		return
	}
	if s.queue.isBackedUp() { // the client would not see the notification soon
		return
	}
	for w := range s.watchers.notify {
		if w.canProgress(h.published) && max(w.told, s.told) < h.published {
			h.pushProgress(w)
			s.followUp.paused = true
		}
	}
	if s.followUp.paused {
		delete(h.following, s)
		time.AfterFunc(followUpPause, s.resumeFollowUps)
	}
}

// resumeFollowUps ends a pause, and covers the revisions that were published during it.
func (s *Stream) resumeFollowUps() {
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	defer h.wake()
	s.followUp.paused = false
	if !s.closed {
		h.following[s] = struct{}{}
		h.followUp(s)
	}
}
