package watch

import "go.etcd.io/etcd/api/v3/mvccpb"

// While the hub's source has fallen behind, another server's copy of the log can supply a watcher's events:
//
//	committer ── Publish ────┐
//	                         ├─▶ stream's queue
//	other server ── Feed ────┘
//
// A watcher accepts each revision once, from whichever comes first. So it is not lost if the other server fails or
// has compacted more: it then waits for the source. These methods are for keelson's own use.

// Feed is a second way into one watcher. Feeds of the same watcher are equal.
type Feed struct{ w *watcher }

// Feeds returns a feed for each watcher that can still get events.
func (s *Stream) Feeds() (all []Feed) {
	s.hub.mu.Lock()
	defer s.hub.mu.Unlock()
	for _, w := range s.watchers.byID {
		if w.state != canceled {
			all = append(all, Feed{w})
		}
	}
	return all
}

// lacks returns the first revision that w has not been given. The caller holds Hub.mu.
func (w *watcher) lacks() int64 {
	if w.state == synced {
		return max(w.next, w.stream.hub.published+1)
	}
	return w.next
}

// Request describes the events that the watcher still lacks.
func (f Feed) Request() Request {
	w, s := f.w, f.w.stream
	s.hub.mu.Lock()
	defer s.hub.mu.Unlock()
	_, notify := s.watchers.notify[w]
	return Request{
		User: s.user, Key: w.key, End: w.end, StartRevision: w.lacks(), PrevKV: w.prevKV, ProgressNotify: notify,
		NoPut: w.filter&noPut != 0, NoDelete: w.filter&noDelete != 0,
	}
}

// Push queues those of the events that the watcher lacks. They are whole revisions, and continue an earlier Request
// without a gap. current is for the header. Push reports false, and does nothing, if the stream's queue is full.
func (f Feed) Push(events []*mvccpb.Event, current int64) bool {
	w, h, r := f.w, f.w.stream.hub, newRun(events)
	h.mu.Lock()
	defer h.mu.Unlock()
	defer h.wake()
	if r = r.filterFrom(0, w.lacks()); r.empty() || w.state == canceled {
		return true
	}
	if w.stream.queue.isFull() {
		return false
	}
	w.stream.queue.pushPage(w, r, current)
	h.pushed += uint64(len(r.changes))
	h.markForWake(w.stream)
	w.skip(r.last())
	return true
}

// Reach notes that all events up to revision have been pushed. If notify is set, the client is told.
func (f Feed) Reach(revision int64, notify bool) {
	w, h := f.w, f.w.stream.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	defer h.wake()
	if w.state == canceled || w.lacks() > revision+1 {
		return
	}
	w.skip(revision)
	if notify && w.start <= revision {
		w.stream.queue.pushProgress(w, revision)
		h.markForWake(w.stream)
	}
}

// skip keeps the source from repeating the events up to revision. The caller holds Hub.mu.
func (w *watcher) skip(revision int64) {
	w.next = revision + 1
	if w.state == synced {
		w.stream.watchers.future[w] = struct{}{}
	}
}

// Cancel ends the watcher with resp.
func (f Feed) Cancel(resp Response) {
	h := f.w.stream.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	defer h.wake()
	if f.w.state != canceled {
		h.cancel(f.w, resp)
	}
}

// ReportProgress is RequestProgress for a revision that the source may not have yet. The answer
// is queued only if each watcher has exactly the events up to it.
func (s *Stream) ReportProgress(revision int64) {
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	defer h.wake()
	revision = max(revision, h.published)
	for _, w := range s.watchers.byID {
		isThere := w.lacks() == revision+1 && w.start <= revision
		if !isThere && w.state != canceled {
			return
		}
	}
	s.queue.pushProgressAll(revision)
	h.markForWake(s)
}
