package watch

import (
	"fmt"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func (r Request) notify() Request { r.ProgressNotify = true; return r }

// followed runs test on a fake clock, with a stream whose watcher of "a" has just received
// the answer to a progress request at revision 1.
func followed(t *testing.T, opt Options, test func(h *harness, s *Stream)) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, opt, false)
		s := h.stream()
		s.Create(prefix("a").notify())
		s.RequestProgress()
		h.expect(s, "#0 @1 created", "#-1 @1")
		test(h, s)
	})
}

// advance moves the fake clock, and waits for the timers that fire.
func advance(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func TestFollowUpWindow(t *testing.T) {
	followed(t, Options{}, func(h *harness, s *Stream) {
		advance(followUpWindow / 2)
		h.quiet(s) // an idle store sends nothing
		h.put("b")
		h.expect(s, "#0 @2")
		advance(followUpWindow / 2)
		h.put("b")
		h.expect(s, "#0 @3")
		advance(followUpPause)
		h.put("b")
		advance(time.Second)
		h.quiet(s)
		if len(h.hub.following) > 0 {
			h.t.Error("the stream is followed after its window")
		}
		s.RequestProgress()
		h.put("b")
		h.expect(s, "#-1 @4", "#0 @5")
	})
}

func TestNoFollowUps(t *testing.T) {
	followed(t, Options{NoFollowUps: true}, func(h *harness, s *Stream) {
		h.put("b")
		advance(followUpWindow)
		h.quiet(s)
	})
}

func TestFollowUpPause(t *testing.T) {
	followed(t, Options{}, func(h *harness, s *Stream) {
		h.put("b")
		h.expect(s, "#0 @2")
		h.put("b")
		h.put("b")
		h.quiet(s)
		advance(followUpPause)
		h.expect(s, "#0 @4")
		// A request is answered during the pause, and does not shorten it.
		h.put("b")
		s.RequestProgress()
		h.expect(s, "#-1 @5")
		advance(followUpPause)
		h.quiet(s)
	})
}

func TestFollowUpAfterEvents(t *testing.T) {
	followed(t, Options{}, func(h *harness, s *Stream) {
		h.put("a")
		h.expect(s, "#0 @2 +a/2")
		h.quiet(s) // the event has told it the revision
		h.put("a", "b")
		h.put("a", "b")
		advance(followUpPause)
		h.expect(s, "#0 @3 +a/3", "#0 @4", "#0 @5 +a/5", "#0 @6")
	})
}

func TestFollowUpRecipients(t *testing.T) {
	followed(t, Options{}, func(h *harness, s *Stream) {
		s.Create(prefix("a"))
		s.Create(prefix("a").notify().from(9))
		other := h.stream()
		other.Create(prefix("a").notify())
		h.put("b")
		h.expect(s, "#1 @1 created", "#2 @1 created", "#0 @2")
		h.expect(other, "#0 @1 created")
		advance(time.Second)
		h.quiet(s)
		h.quiet(other)
	})
}

func TestNoFollowUpWhileBehind(t *testing.T) {
	followed(t, Options{QueueEvents: 1}, func(h *harness, s *Stream) {
		h.put("a")
		h.put("a", "b") // the queue is full
		h.expect(s, "#0 @2 +a/2")
		advance(followUpPause)
		h.put("b")
		h.quiet(s)
		h.run()
		h.expect(s, "#0 @5 +a/3")
		h.put("b")
		h.expect(s, "#0 @6")
	})
}

func TestFollowUpLimits(t *testing.T) {
	t.Run("many watchers", func(t *testing.T) {
		followed(t, Options{}, func(h *harness, s *Stream) {
			for i := range maxFollowed {
				s.Create(prefix("a").notify())
				h.expect(s, fmt.Sprintf("#%d @1 created", i+1))
			}
			h.put("b")
			h.quiet(s)
		})
	})
	t.Run("a client that does not read", func(t *testing.T) {
		followed(t, Options{}, func(h *harness, s *Stream) {
			for range 10 * maxControls {
				s.RequestProgress()
				h.put("b")
				advance(followUpPause)
			}
			if n := s.queue.items.len(); n > maxControls+1 {
				h.t.Errorf("%d responses are queued", n)
			}
		})
	})
	t.Run("closed during a pause", func(t *testing.T) {
		followed(t, Options{}, func(h *harness, s *Stream) {
			h.put("b")
			s.Close()
			advance(followUpPause)
			if len(h.hub.following) > 0 {
				h.t.Error("a closed stream is followed")
			}
		})
	})
}

// Clients with small queues request progress while revisions are published. The even
// revisions have an event for them, so progress can be at most one ahead of their events.
func TestFollowUpsConcurrently(t *testing.T) {
	const last = 2001
	h := newHarness(t, Options{RingEvents: 50, QueueEvents: 4}, true)
	var readers sync.WaitGroup
	for range 4 {
		s := h.stream()
		s.Create(prefix("a").notify())
		h.next(s)
		readers.Go(func() {
			for at := int64(1); at < last; {
				resp, ok := s.Pop()
				if !ok {
					s.RequestProgress()
					runtime.Gosched()
					continue
				}
				for _, ev := range resp.Events {
					if want := at&^1 + 2; ev.Kv.ModRevision != want {
						t.Errorf("event %d after revision %d", ev.Kv.ModRevision, at)
					}
					at = ev.Kv.ModRevision
				}
				if len(resp.Events) == 0 {
					if resp.Revision < at || resp.Revision > at|1 {
						t.Errorf("%s after revision %d", text(resp), at)
					}
					at = resp.Revision
				}
			}
		})
	}
	for range last / 2 {
		h.put("a")
		h.put("b")
		runtime.Gosched()
	}
	readers.Wait()
}
