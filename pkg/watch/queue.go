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
	loaded                  atomic.Int64 // queues that hold events
}

// share is how many bytes of events one queue may hold.
func (b *budget) share() int {
	return max(1, min(b.queueBytes, b.totalBytes/int(max(1, b.loaded.Load()))))
}

// queue holds the responses that one client has not read yet. Writers hold
// Hub.mu too, which keeps events and progress in the order of their revisions.
// The reader needs only mu.
//
// Invariant: events and bytes are the number and the size of the items' unsent
// changes, and controls is the number of answers among the items.
type queue struct {
	budget *budget
	wake   chan struct{} // there is something to pop
	room   chan struct{} // an answer was popped

	mu sync.Mutex
	// Guarded by mu.
	items    fifo[*item]
	events   int
	bytes    int
	sending  int  // bytes of the events that were popped last: they are being sent
	loaded   bool // counted in budget.loaded
	controls int
	epoch    uint64 // counts the barriers: no event may be put before an earlier one
	voided   uint64 // progress of the stream up to this barrier is not sent
	starved  bool   // a watcher is behind, and waits for room
	ended    bool   // it stays empty
}

// item is one entry of a stream's queue: an answer, progress, or events of one
// watcher, which become one response or, if they are many, several.
type item struct {
	w      *watcher  // nil if the item is for the whole stream
	answer *Response // nil if it is events or progress
	epoch  uint64    // see queue.epoch

	// Events: those of first, from sent on, and of more. None is progress.
	first *run
	more  []*run
	sent  int
	// revision is the current revision when progress or a page of the past
	// was queued, 0 for published events.
	revision int64
}

// full says whether the queue takes no further events. The caller holds q.mu.
func (q *queue) full() bool {
	return q.events >= q.budget.queueEvents || q.bytes+q.sending >= q.budget.share()
}

// reckon sees to it that the budget counts q if it holds events. The caller
// holds q.mu and has changed bytes or sending.
func (q *queue) reckon() {
	loaded := q.bytes+q.sending > 0
	switch {
	case loaded && !q.loaded:
		q.budget.loaded.Add(1)
	case !loaded && q.loaded:
		q.budget.loaded.Add(-1)
	}
	q.loaded = loaded
}

// crowded is full for callers that hold only Hub.mu.
func (q *queue) crowded() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.full()
}

// starve is crowded, and if so, take reports once there is room.
func (q *queue) starve() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.starved = q.full()
	return q.starved
}

// offer queues published events of w, false if there is no room.
func (q *queue) offer(w *watcher, r *run) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.full() {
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
	if q.ended {
		return
	}
	q.events += len(r.changes)
	q.bytes += r.bytes
	q.reckon()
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
	if q.ended {
		return
	}
	q.controls++
	q.items.push(&item{answer: &resp})
}

// pushProgressAll queues progress for the whole stream. It is a barrier: what
// is published afterwards must not be sent before it.
func (q *queue) pushProgressAll(revision int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.ended {
		return
	}
	if it := q.items.last(); it != nil && it.w == nil && it.answer == nil && it.epoch > q.voided {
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
	if q.ended {
		return
	}
	if it := w.newest; it != nil && it.first == nil && it.epoch == q.epoch {
		it.revision = revision
		return
	}
	w.newest = &item{w: w, revision: revision, epoch: q.epoch}
	q.items.push(w.newest)
}

// takeQuiet returns whether w was sent no events since the last call.
func (q *queue) takeQuiet(w *watcher) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	quiet := w.quiet
	w.quiet = true
	return quiet
}

// drop makes take pass over what is queued for w since the last barrier.
func (q *queue) drop(w *watcher) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !w.dropped {
		w.dropped, w.dropAt = true, q.epoch
	}
}

// dropAll makes take pass over all that is queued for w, and over the stream's queued
// progress, which would tell the client that w has missed nothing.
func (q *queue) dropAll(w *watcher) {
	q.mu.Lock()
	defer q.mu.Unlock()
	w.dropped, w.dropAt, q.voided = true, 0, q.epoch
}

// end empties the queue for good.
func (q *queue) end() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.ended = true
	q.items = fifo[*item]{}
	q.events, q.bytes, q.sending, q.controls = 0, 0, 0, 0
	q.reckon()
	signal(q.room)
	signal(q.wake)
}

// admits says whether the client may send another request.
func (q *queue) admits() (admitted, ended bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.controls < maxControls, q.ended
}

// taken has the source of a response's events: a run, or changes.
type taken struct {
	run     *run
	changes []*change
	watcher *watcher // nil if there are no events
}

func (t taken) make() []*mvccpb.Event {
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
func (q *queue) take() (resp Response, events taken, ok, hungry bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.sending = 0 // the last response is sent, or the caller would not be back
	for !ok && q.items.len() > 0 {
		it := q.items.first()
		ok = true
		switch {
		case it.answer != nil:
			q.items.pop()
			q.controls--
			signal(q.room)
			resp = *it.answer
		case it.w != nil && it.w.dropped && it.epoch >= it.w.dropAt, it.w == nil && it.epoch <= q.voided:
			q.items.pop()
			q.forget(it)
			ok = false
		case it.first == nil: // progress
			q.items.pop()
			q.retire(it)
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
	q.reckon()
	if q.starved && q.events <= q.budget.queueEvents/2 && q.bytes+q.sending <= q.budget.share()/2 {
		q.starved = false
		hungry = true
	}
	return resp, events, ok, hungry
}

// takeEvents takes as many whole revisions of the queue's first item as make
// one response. The caller holds q.mu.
func (q *queue) takeEvents(it *item) (Response, taken) {
	w := it.w
	w.quiet = false
	resp := Response{WatchID: w.id, Fragment: w.fragment}
	if r := it.first; it.sent == 0 && len(it.more) == 0 && r.revisions <= maxRevisions && r.bytes <= pageBytes {
		q.items.pop()
		q.retire(it)
		q.events -= len(r.changes)
		q.bytes -= r.bytes
		resp.Revision = max(it.revision, r.last())
		return resp, taken{run: r, watcher: w}
	}
	changes := q.cut(it)
	resp.Revision = max(it.revision, changes[len(changes)-1].revision())
	return resp, taken{changes: changes, watcher: w}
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
			q.retire(it)
			return taken
		}
		it.first, it.sent = it.more[0], 0
		it.more[0] = nil
		it.more = it.more[1:]
	}
}

// retire notes that nothing of it is queued any more. The caller holds q.mu.
func (q *queue) retire(it *item) {
	if it.w != nil && it.w.newest == it {
		it.w.newest = nil
	}
}

// forget takes what it holds off the queue's account. The caller holds q.mu.
func (q *queue) forget(it *item) {
	q.retire(it)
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
