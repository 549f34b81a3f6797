package watch

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/keelson-io/keelson/internal/eventlog"
)

const (
	// maxRevisions bounds a page of the past and a response, as in etcd.
	maxRevisions = 1000
	// firstRevisions is the first page of the log for a watcher: the bytes of
	// a revision are known only afterwards.
	firstRevisions = 64
	// pageBytes is what a page should hold at most, and the size above which
	// a response takes no further revision.
	pageBytes = 1 << 20
	// minPageBytes is the least that a page is made to hold.
	minPageBytes = 64 << 10
	// promoteEvents is how many events may be looked through under the lock
	// to bring a watcher in sync.
	promoteEvents = 1024
	// pageChunks is how many batches of the ring are looked through at a time.
	pageChunks = 1024
)

// backlog is a stream's watchers that are behind. Guarded by Hub.mu.
//
// Invariant: each of them is in waiting, or with the one worker that has the
// stream.
type backlog struct {
	slow    int            // watchers that are behind
	waiting fifo[*watcher] // to be worked on; some may be gone
	busy    bool           // the stream is in Hub.ready or Hub.failed, or with a worker
}

// markUnsynced removes the synced watcher w from the index, and queues it to catch up from
// revision next. The caller holds h.mu.
func (h *Hub) markUnsynced(w *watcher, next int64) {
	h.index.remove(w)
	h.enterUnsynced(w, next)
	w.stream.behind.waiting.push(w)
	h.schedule(w.stream)
}

// enterUnsynced marks w as unsynced from revision next. The caller holds h.mu, and must
// call trySync or queue w for the workers.
func (h *Hub) enterUnsynced(w *watcher, next int64) {
	w.state, w.next, w.limit = unsynced, next, h.firstPage()
	h.slow++
	w.stream.behind.slow++
}

// leaveUnsynced removes w from the counts of unsynced watchers. The caller holds h.mu and
// sets w's next state.
func (h *Hub) leaveUnsynced(w *watcher) {
	h.slow--
	w.stream.behind.slow--
}

// schedule hands s to the workers if a watcher of it is behind and its queue
// has room; without room, Pop does it later. The caller holds h.mu.
func (h *Hub) schedule(s *Stream) {
	if s.behind.busy || s.closed || s.behind.waiting.len() == 0 || s.queue.awaitSpace() {
		return
	}
	s.behind.busy = true
	h.ready.Push(s.user, s)
	signal(h.work)
}

// next returns the stream whose turn it is, and the watcher that has waited
// longest in it; nil when ctx has ended.
func (h *Hub) next(ctx context.Context) (*Stream, *watcher) {
	for {
		h.mu.Lock()
		if s, ok := h.ready.Pop(); ok {
			if !h.ready.Empty() {
				signal(h.work)
			}
			if s.closed {
				h.mu.Unlock()
				continue
			}
			w := s.behind.waiting.pop()
			h.mu.Unlock()
			return s, w
		}
		h.mu.Unlock()
		select {
		case <-h.work:
		case <-ctx.Done():
			return nil, nil
		}
	}
}

func (h *Hub) worker(ctx context.Context) {
	for ctx.Err() == nil {
		s, w := h.next(ctx)
		if s == nil {
			return
		}
		err := h.catchUpPage(ctx, w)
		damaged := errors.Is(err, eventlog.ErrCorrupt) && !errors.Is(err, eventlog.ErrFailed)
		switch {
		case err == nil || ctx.Err() != nil:
		case damaged:
			h.opt.Logger.WithError(err).Error("watch: canceled, since its past is damaged")
		default:
			h.opt.Logger.WithError(err).Warn("watch: cannot read the past, trying again")
		}
		h.mu.Lock()
		if err != nil && !damaged {
			s.behind.waiting.push(w)
			h.failed = append(h.failed, s) // stays busy until then
			signal(h.retry)
		} else {
			if damaged && w.state == unsynced {
				h.cancel(w, Response{Revision: h.published, CancelReason: errDamaged.Error()})
				h.wake()
			}
			s.behind.busy = false
			h.schedule(s)
		}
		h.mu.Unlock()
	}
}

// retryFailed gives streams whose read failed to the workers again after a
// pause, so that they hold up nobody else.
func (h *Hub) retryFailed(ctx context.Context) {
	pause := time.NewTimer(0)
	defer pause.Stop()
	for {
		select {
		case <-h.retry:
		case <-ctx.Done():
			return
		}
		pause.Reset(h.opt.RetryDelay)
		select {
		case <-pause.C:
		case <-ctx.Done():
			return
		}
		h.mu.Lock()
		failed := h.failed
		h.failed = nil
		for _, s := range failed {
			s.behind.busy = false
			h.schedule(s)
		}
		h.mu.Unlock()
	}
}

// catchUpPage advances the unsynced watcher w by one page, and requeues it if it needs
// more. Only one worker has w. An error leaves w unchanged.
func (h *Hub) catchUpPage(ctx context.Context, w *watcher) error {
	_, compacted := h.source.Revision()
	h.mu.Lock()
	if h.trySync(w, compacted) {
		h.wake()
		h.mu.Unlock()
		return nil
	}
	from := w.next
	chunks, _, inRing := h.ring.since(from, w.prevKV)
	chunks = append([]*chunk(nil), chunks[:min(len(chunks), pageChunks)]...)
	h.mu.Unlock()

	var r *run
	var next int64
	if inRing {
		r, next = w.collect(chunks, from, compacted, pageLimit{maxRevisions, h.pageBytes()})
	} else {
		events, n, err := h.source.History(ctx, w.key, w.end, from, w.limit, w.prevKV)
		if err != nil {
			return h.handleReadError(w, fmt.Errorf("history from revision %d: %w", from, err))
		}
		if n <= from {
			return fmt.Errorf("%w: from %d to %d", errNoAdvance, from, n)
		}
		r, next = pageOf(w, events, h.pageBytes()), n
	}

	h.mu.Lock()
	defer h.mu.Unlock()
	defer h.wake()
	if w.state != unsynced {
		return nil
	}
	h.deliver(w, r, next)
	// If a compaction came meanwhile, it is told on the next turn.
	if !h.trySync(w, compacted) {
		w.stream.behind.waiting.push(w)
	}
	return nil
}

// pageBytes is what a page should hold at most at the moment: less than usual
// where many streams are not read.
func (h *Hub) pageBytes() int { return max(minPageBytes, min(pageBytes, h.budget.perQueue()/2)) }

// firstPage is how many revisions a watcher's first page of the log has.
func (h *Hub) firstPage() int {
	if h.pageBytes() < pageBytes {
		return 1
	}
	return firstRevisions
}

// pageOf makes a run of a page of the log and sizes the watcher's next page by
// it, so that it has about the given bytes.
func pageOf(w *watcher, events []*mvccpb.Event, bytes int) *run {
	r := newRun(events)
	switch {
	case r.bytes > bytes:
		w.limit = max(1, w.limit*bytes/r.bytes)
	case r.bytes < bytes/4:
		w.limit = min(maxRevisions, w.limit*4)
	}
	return r.filterFrom(w.filter, 0)
}

// deliver queues a page of the past. The caller holds h.mu, w is behind.
func (h *Hub) deliver(w *watcher, r *run, next int64) {
	r = r.filterFrom(0, w.next) // a Feed may have been faster
	w.next = max(w.next, next)
	if !r.empty() {
		w.stream.queue.pushPage(w, r, max(h.published, r.last()))
		h.pushed += uint64(len(r.changes))
		h.markForWake(w.stream)
	}
}

// trySync finishes catching up w if that takes little work. It cancels w if compaction has
// overtaken it, and marks it synced if the missing events are few enough to scan under the
// lock and fit into its stream. It reports whether nothing is left to do. The caller holds
// h.mu.
func (h *Hub) trySync(w *watcher, compacted int64) bool {
	if w.state != unsynced {
		return true
	}
	if w.next < compacted {
		h.cancel(w, Response{CompactRevision: compacted})
		return true
	}
	if w.next <= h.published {
		chunks, events, ok := h.ring.since(w.next, w.prevKV)
		bound := pageLimit{promoteEvents, h.pageBytes()}
		if len(chunks) == 1 { // what Publish would have pushed
			bound = pageLimit{events + 1, h.opt.RingBytes + 1}
		} else if events > promoteEvents {
			return false
		}
		if !ok {
			return false
		}
		r, next := w.collect(chunks, w.next, compacted, bound)
		if next <= h.published || !r.empty() && w.stream.queue.isFull() {
			return false
		}
		h.deliver(w, r, next)
	}
	h.leaveUnsynced(w)
	h.markSynced(w)
	return true
}

// markSynced makes w receive what is published from revision w.next on. The caller holds
// h.mu.
func (h *Hub) markSynced(w *watcher) {
	w.state = synced
	h.index.add(w)
	if w.required() > h.published {
		w.stream.watchers.future[w] = struct{}{}
	}
}

// cancel stops the live watcher w and queues resp, which gives the reason. The ID stays in
// use until the client cancels it. The caller holds h.mu.
func (h *Hub) cancel(w *watcher, resp Response) {
	h.stop(w)
	delete(w.stream.watchers.future, w)
	delete(w.stream.watchers.notify, w)
	resp.WatchID, resp.Canceled = w.id, true
	w.stream.queue.pushControl(resp)
	h.markForWake(w.stream)
}

// handleReadError handles a failed history read for w. If compaction has overtaken w, it
// cancels w; otherwise it returns err.
func (h *Hub) handleReadError(w *watcher, err error) error {
	_, compacted := h.source.Revision()
	h.mu.Lock()
	defer h.mu.Unlock()
	defer h.wake()
	switch {
	case w.state != unsynced:
		return nil
	case w.next < compacted:
		h.cancel(w, Response{CompactRevision: compacted})
		return nil
	}
	return err
}
