package watch

import (
	"sync/atomic"
	"testing"
)

// revocable returns r with a right that revoke takes away.
func revocable(r Request) (_ Request, revoke func()) {
	var gone atomic.Bool
	r.Allowed = func() error {
		if gone.Load() {
			return errFake
		}
		return nil
	}
	return r, func() { gone.Store(true) }
}

// Queued events are dropped, and so is the progress that would cover them.
func TestRevokeQueued(t *testing.T) {
	h := newHarness(t, Options{}, false)
	s := h.stream()
	r, revoke := revocable(single("a"))
	s.Create(r)
	s.Create(single("b"))
	h.expect(s, "#0 @1 created", "#1 @1 created")
	revoke()
	h.put("a", "b")
	s.RequestProgress()
	h.put("a")
	h.expect(s, "#1 @3 +b/3", "#0 @4 canceled because: fake: broken")
	h.put("a")
	s.RequestProgress()
	h.expect(s, "#-1 @5")
	h.quiet(s)
	if n := h.hub.Stats().Watchers; n != 1 {
		t.Errorf("%d watchers", n)
	}
}

// A watcher that catches up reads from the source, which is ahead of Publish and Recheck.
func TestRevokeBehind(t *testing.T) {
	h := newHarness(t, Options{RingEvents: 1}, false)
	h.put("a")
	h.put("a")
	h.put("a")
	s := h.stream()
	r, revoke := revocable(single("a").from(2))
	s.Create(r)
	h.expect(s, "#0 @4 created")
	revoke()
	h.source.commit([]op{{"a", "secret"}})
	h.run()
	h.expect(s, "#0 @4 canceled because: fake: broken")
	h.quiet(s)
}

// Idle watchers are canceled by Recheck, or at once if they come just after it.
func TestRevokeIdle(t *testing.T) {
	h := newHarness(t, Options{}, false)
	s := h.stream()
	r, revoke := revocable(single("a"))
	s.Create(r)
	h.hub.Recheck()
	h.expect(s, "#0 @1 created")
	h.quiet(s)
	revoke()
	h.hub.Recheck()
	h.expect(s, "#0 @1 canceled because: fake: broken")
	s.Create(r)
	h.expect(s, "#1 @1 created", "#1 @1 canceled because: fake: broken")
	h.quiet(s)
}
