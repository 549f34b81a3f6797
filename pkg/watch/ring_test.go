package watch

import (
	"testing"
	"testing/synctest"
)

// TestRingExpires: old events leave memory, and a watcher that wants them reads the log.
func TestRingExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, Options{}, true)
		h.put("a", "a")
		advance(ringExpiry)
		h.put("a")
		for _, want := range []int{3, 1, 0} {
			if got := h.hub.Stats().RingEvents; got != want {
				t.Errorf("the ring has %d events, want %d", got, want)
			}
			s := h.stream()
			s.Create(prefix("a").from(3).prev())
			h.expect(s, "#0 @4 created", "#0 @4 +a/3<2 +a/4<3")
			advance(ringExpiry)
		}
	})
}
