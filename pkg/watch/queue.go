package watch

import (
	"sync"
	"sync/atomic"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

// Response is one message to the client.
type Response struct {
	WatchID int64
	// Revision is for the header: of the newest event when it was published
	// just now, the current one when catching up or without events, 0 in a
	// cancellation by compaction.
	Revision int64
	// Events may be shared with other responses, slice and all.
	Events          []*mvccpb.Event
	Created         bool
	Canceled        bool
	CancelReason    string
	CompactRevision int64
	Fragment        bool // the watcher takes its events in fragments
}

// budget bounds what the queues of a hub hold. Its bounds do not change.
type budget struct {
	queueEvents, queueBytes int          // of one queue
	totalBytes              int          // of all queues together
	active                  atomic.Int64 // queues that hold events
}

// perQueue is how many bytes of events one queue may hold.
func (b *budget) perQueue() int {
	return max(1, min(b.queueBytes, b.totalBytes/int(max(1, b.active.Load()))))
}

// queue holds the responses that one client has not read yet. Writers hold
// Hub.mu too, which keeps events and progress in the order of their revisions.
// The reader needs only mu.
//
// Invariant: events and bytes are the number and the size of the items' unsent
// changes, and controls is the number of answers among the items.
type queue struct {
	budget        *budget
	wake          chan struct{} // there is something to pop
	controlPopped chan struct{} // an answer was popped

	mu sync.Mutex
	// Guarded by mu.
	items           fifo[*item]
	events          int
	bytes           int
	sending         int  // bytes of the events that were popped last: they are being sent
	active          bool // counted in budget.loaded
	controls        int
	epoch           uint64 // counts the barriers: no event may be put before an earlier one
	droppedEpoch    uint64 // progress of the stream up to this barrier is not sent
	waitingForSpace bool   // a watcher is behind, and waits for room
	closed          bool   // it stays empty
}

// item is one entry of a stream's queue: an answer, progress, or events of one
// watcher, which become one response or, if they are many, several.
type item struct {
	w       *watcher  // nil if the item is for the whole stream
	control *Response // nil if it is events or progress
	epoch   uint64    // see queue.epoch

	// Events: those of first, from sent on, and of more. None is progress.
	first *run
	more  []*run
	sent  int
	// revision is the current revision when progress or a page of the past
	// was queued, 0 for published events.
	revision int64
}

// isFullLocked reports whether the queue accepts no more events. The caller holds q.mu.
func (q *queue) isFullLocked() bool {
	return q.events >= q.budget.queueEvents || q.bytes+q.sending >= q.budget.perQueue()
}

// updateBudget keeps the budget's count of non-empty queues current. The caller holds q.mu
// and has changed bytes or sending.
func (q *queue) updateBudget() {
	loaded := q.bytes+q.sending > 0
	switch {
	case loaded && !q.active:
		q.budget.active.Add(1)
	case !loaded && q.active:
		q.budget.active.Add(-1)
	}
	q.active = loaded
}

// isFull is isFullLocked for callers that hold only Hub.mu.
func (q *queue) isFull() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.isFullLocked()
}

// isBackedUp reports whether the client has left many responses unread.
func (q *queue) isBackedUp() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.items.len() >= maxControls
}

// awaitSpace reports whether the queue is full. If so, take reports when space is
// available.
func (q *queue) awaitSpace() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.waitingForSpace = q.isFullLocked()
	return q.waitingForSpace
}

// offer queues published events of w, false if there is no room.
func (q *queue) offer(w *watcher, r *run) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.isFullLocked() {
		return false
	}
	q.enqueue(w, r, 0)
	return true
}

// pushPage queues a page of w's past, read at the given current revision.
func (q *queue) pushPage(w *watcher, r *run, current int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.enqueue(w, r, current)
}

// enqueue appends to w's newest item, if its events have not all been sent and
// no barrier came after it. The caller holds q.mu.
func (q *queue) enqueue(w *watcher, r *run, current int64) {
	if q.closed {
		return
	}
	q.events += len(r.changes)
	q.bytes += r.bytes
	q.updateBudget()
	if it := w.newest; it != nil && it.first != nil && it.epoch == q.epoch {
		it.more = append(it.more, r)
		it.revision = max(it.revision, current)
		return
	}
	w.newest = &item{w: w, first: r, revision: current, epoch: q.epoch}
	q.items.push(w.newest)
}

// pushControl queues an answer.
func (q *queue) pushControl(resp Response) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return
	}
	q.controls++
	q.items.push(&item{control: &resp})
}

// pushProgressAll queues progress for the whole stream. It is a barrier: what
// is published afterwards must not be sent before it.
func (q *queue) pushProgressAll(revision int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return
	}
	if it := q.items.last(); it != nil && it.w == nil && it.control == nil && it.epoch > q.droppedEpoch {
		it.revision = revision
		return
	}
	q.epoch++
	q.items.push(&item{revision: revision, epoch: q.epoch})
}

// pushProgress queues progress for w alone. The next events of w come in an
// item of their own.
func (q *queue) pushProgress(w *watcher, revision int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return
	}
	if it := w.newest; it != nil && it.first == nil && it.epoch == q.epoch {
		it.revision = revision
		return
	}
	w.newest = &item{w: w, revision: revision, epoch: q.epoch}
	q.items.push(w.newest)
}

// takeIdle reports whether no events were sent to w since the last call.
func (q *queue) takeIdle(w *watcher) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	quiet := w.idle
	w.idle = true
	return quiet
}

// drop makes take skip what is queued for w since the last barrier.
func (q *queue) drop(w *watcher) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !w.dropped {
		w.dropped, w.dropAt = true, q.epoch
	}
}

// dropAll makes take skip all that is queued for w, and over the stream's queued
// progress, which would tell the client that w has missed nothing.
func (q *queue) dropAll(w *watcher) {
	q.mu.Lock()
	defer q.mu.Unlock()
	w.dropped, w.dropAt, q.droppedEpoch = true, 0, q.epoch
}

// close empties the queue permanently.
func (q *queue) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	q.items = fifo[*item]{}
	q.events, q.bytes, q.sending, q.controls = 0, 0, 0, 0
	q.updateBudget()
	signal(q.controlPopped)
	signal(q.wake)
}

// admits says whether the client may send another request.
func (q *queue) admits() (admitted, ended bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.controls < maxControls, q.closed
}

// eventSource holds the events of a response: a shared run, or individual changes.
type eventSource struct {
	run     *run
	changes []*change
	watcher *watcher // nil if there are no events
}

func (t eventSource) build() []*mvccpb.Event {
	switch {
	case t.run != nil:
		return t.run.events(t.watcher.prevKV)
	case len(t.changes) > 0:
		return eventsOf(t.changes, t.watcher.prevKV)
	}
	return nil
}

// take takes the next response; ok is false if there is none. The caller makes
// its events, which needs no lock. If hungry is true, a watcher that is behind
// has waited for room, and there is room again.
func (q *queue) take() (resp Response, events eventSource, ok, hungry bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.sending = 0 // the last response is sent, or the caller would not be back
	for !ok && q.items.len() > 0 {
		it := q.items.first()
		ok = true
		switch {
		case it.control != nil:
			q.items.pop()
			q.controls--
			signal(q.controlPopped)
			resp = *it.control
		case it.w != nil && it.w.dropped && it.epoch >= it.w.dropAt, it.w == nil && it.epoch <= q.droppedEpoch:
			q.items.pop()
			q.discard(it)
			ok = false
		case it.first == nil: // progress
			q.items.pop()
			q.unlink(it)
			resp = Response{WatchID: NoWatch, Revision: it.revision}
			if it.w != nil {
				resp.WatchID = it.w.id
			}
		default:
			queued := q.bytes
			resp, events = q.takeEvents(it)
			q.sending = queued - q.bytes
		}
	}
	q.updateBudget()
	if q.waitingForSpace && q.events <= q.budget.queueEvents/2 && q.bytes+q.sending <= q.budget.perQueue()/2 {
		q.waitingForSpace = false
		hungry = true
	}
	return resp, events, ok, hungry
}

// takeEvents takes as many whole revisions of the queue's first item as make
// one response. The caller holds q.mu.
func (q *queue) takeEvents(it *item) (Response, eventSource) {
	w := it.w
	w.idle = false
	resp := Response{WatchID: w.id, Fragment: w.fragment}
	if r := it.first; it.sent == 0 && len(it.more) == 0 && r.revisions <= maxRevisions && r.bytes <= pageBytes {
		q.items.pop()
		q.unlink(it)
		q.events -= len(r.changes)
		q.bytes -= r.bytes
		resp.Revision = max(it.revision, r.last())
		return resp, eventSource{run: r, watcher: w}
	}
	changes := q.cut(it)
	resp.Revision = max(it.revision, changes[len(changes)-1].revision())
	return resp, eventSource{changes: changes, watcher: w}
}

// cut takes one response's worth of changes off the queue's first item. The
// caller holds q.mu.
func (q *queue) cut(it *item) []*change {
	var taken []*change
	revisions, bytes := 0, 0
	for {
		for _, c := range it.first.changes[it.sent:] {
			if n := len(taken); n == 0 || taken[n-1].revision() != c.revision() {
				if revisions == maxRevisions || bytes >= pageBytes {
					return taken
				}
				revisions++
			}
			taken = append(taken, c)
			bytes += c.size
			it.sent++
			q.events--
			q.bytes -= c.size
		}
		if len(it.more) == 0 {
			q.items.pop()
			q.unlink(it)
			return taken
		}
		it.first, it.sent = it.more[0], 0
		it.more[0] = nil
		it.more = it.more[1:]
	}
}

// unlink detaches a dequeued item from its watcher. The caller holds q.mu.
func (q *queue) unlink(it *item) {
	if it.w != nil && it.w.newest == it {
		it.w.newest = nil
	}
}

// discard subtracts the unsent events of an item from the queue's counts. The caller holds
// q.mu.
func (q *queue) discard(it *item) {
	q.unlink(it)
	if it.first == nil {
		return
	}
	for _, c := range it.first.changes[it.sent:] {
		q.events--
		q.bytes -= c.size
	}
	for _, r := range it.more {
		q.events -= len(r.changes)
		q.bytes -= r.bytes
	}
}

// fifo is a queue that gives its memory back.
type fifo[T any] struct {
	items []T
	head  int
}

func (f *fifo[T]) len() int { return len(f.items) - f.head }

func (f *fifo[T]) push(v T) { f.items = append(f.items, v) }

// first returns the oldest entry; the queue is not empty.
func (f *fifo[T]) first() T { return f.items[f.head] }

// last returns the newest entry, the zero value if there is none.
func (f *fifo[T]) last() (v T) {
	if f.len() > 0 {
		v = f.items[len(f.items)-1]
	}
	return v
}

func (f *fifo[T]) pop() T {
	var zero T
	v := f.items[f.head]
	f.items[f.head] = zero
	f.head++
	switch {
	case f.len() == 0 && cap(f.items) > 1024:
		*f = fifo[T]{}
	case f.len() == 0:
		f.items, f.head = f.items[:0], 0
	case f.head >= 64 && f.head >= f.len():
		n := copy(f.items, f.items[f.head:])
		clear(f.items[n:])
		f.items, f.head = f.items[:n], 0
	}
	return v
}
