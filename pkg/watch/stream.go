package watch

import (
	"context"
	"errors"
	"sync/atomic"
)

// The reasons for which a watcher is refused, in etcd's words.
var (
	errEmptyRange  = errors.New("mvcc: watcher range is empty")
	errDuplicateID = errors.New("mvcc: duplicate watch ID provided on the WatchStream")
)

// NoWatch is the watch id in responses that belong to no watcher: a refused
// creation, or progress of the whole stream.
const NoWatch = -1

// maxControls is how many answers to a client's own requests may wait to be
// read before [Stream.Admit] holds the client back.
const maxControls = 64

// Request asks for a watcher.
type Request struct {
	User     string // who asks; empty while authentication is off
	ID       int64  // 0: the stream picks one
	Key, End []byte // by etcd's conventions: no End is one key, "\0" all keys from Key on
	// StartRevision is the first revision wanted; 0 means what comes after
	// the current one.
	StartRevision   int64
	NoPut, NoDelete bool
	PrevKV          bool
	Fragment        bool
	ProgressNotify  bool

	// Oldest is a compact revision for this watcher alone. It is ignored if it is in the future.
	Oldest int64

	// Current is the newest revision, if the source has fallen behind: see [Feed].
	Current int64

	// Allowed returns why the client may not see the watcher's events, by the newest state
	// of the source; nil means that it always may. It is called before each response with
	// events and after [Hub.Recheck], from several goroutines. An error cancels the
	// watcher, and its text is the reason.
	Allowed func() error
}

type watcherState uint8

const (
	stateNew watcherState = iota
	synced                // in the index
	unsynced              // in its stream's backlog, or with a worker
	canceled              // gets nothing any more
)

// watcher is one watch of a stream.
type watcher struct {
	stream   *Stream
	id       int64
	span     span
	key, end []byte
	start    int64
	filter   filter
	prevKV   bool
	fragment bool
	allowed  func() error

	// Guarded by Hub.mu.
	state      watcherState
	next       int64 // the first revision it still accepts
	told       int64 // the newest revision that was queued for it in sync, as an event or as progress
	group      *group
	groupIndex int // in group.watchers

	limit int // revisions of its next page; owned by the worker that has it

	// Guarded by the mu of the stream's queue.
	newest  *item // its last queued events or progress, if not all sent
	idle    bool  // no events were sent since the last progress interval
	dropped bool  // cancelled: what is queued for it since dropAt is not sent
	dropAt  uint64
}

// required is the revision that must be published before w's stream can claim
// progress.
func (w *watcher) required() int64 { return max(w.start, w.next-1) }

// canProgress reports whether every event of w up to published is in its stream's queue,
// and w has reached its start. The caller holds Hub.mu.
func (w *watcher) canProgress(published int64) bool {
	return w.state == synced && w.required() <= published
}

// The memory that a watcher takes besides its keys, and that a stream takes with
// what gRPC has for it.
const (
	watcherBytes = 1 << 10
	streamBytes  = 16 << 10
)

// memory returns what w takes. The stream counts with its first watcher, or its
// last. The caller holds Hub.mu, and w is not in the stream's set.
func (w *watcher) memory() int64 {
	n := watcherBytes + 2*(len(w.key)+len(w.end)) // in span, too
	if len(w.stream.watchers.byID) == 0 {
		n += streamBytes
	}
	return int64(n)
}

// Stream is the queue of responses to one client, and its watchers. All
// methods may be called at the same time, but Pop from one goroutine only.
type Stream struct {
	hub   *Hub
	queue queue // has a lock of its own

	recheck atomic.Bool // Pop must ask all watchers whether they are still allowed

	// Guarded by Hub.mu.
	user     string // who made its first watcher
	watchers watcherSet
	behind   backlog
	followUp followUp
	told     int64 // the newest progress that was queued for the whole stream
	closed   bool
	marked   bool // in Hub.woken
}

// watcherSet is a stream's watchers. Guarded by Hub.mu.
//
// Invariant: a watcher in sync that has not reached its required revision is in
// future.
type watcherSet struct {
	byID   map[int64]*watcher    // those that the hub has ended too: their ids stay taken
	auto   int64                 // the next id to pick
	alive  int                   // those that are not gone
	future map[*watcher]struct{} // maybe not at their required revision
	notify map[*watcher]struct{} // want regular progress
}

// pickID returns an id that is free.
func (ws *watcherSet) pickID() int64 {
	for ws.byID[ws.auto] != nil {
		ws.auto++
	}
	ws.auto++
	return ws.auto - 1
}

// remove forgets w and frees its id.
func (ws *watcherSet) remove(w *watcher) {
	delete(ws.byID, w.id)
	delete(ws.future, w)
	delete(ws.notify, w)
}

// reached says whether all watchers, which are in sync, have reached their
// required revisions when published is the newest one.
func (ws *watcherSet) reached(published int64) bool {
	for w := range ws.future {
		if w.required() > published {
			return false
		}
		delete(ws.future, w)
	}
	return true
}

// NewStream returns a stream without watchers. It must be closed.
func (h *Hub) NewStream() *Stream {
	s := &Stream{
		hub: h,
		queue: queue{
			budget:        &h.budget,
			wake:          make(chan struct{}, 1),
			controlPopped: make(chan struct{}, 1),
		},
		watchers: watcherSet{
			byID:   map[int64]*watcher{},
			future: map[*watcher]struct{}{},
			notify: map[*watcher]struct{}{},
		},
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.streams[s] = struct{}{}
	return s
}

// Create adds a watcher and queues the answer, ahead of its events: created,
// or created and cancelled with the reason.
func (s *Stream) Create(req Request) {
	if err := s.create(req); err != nil && s.hub.userMemoryLog.Due(req.User) {
		s.hub.opt.Logger.WithField("user", req.User).WithError(err).Warn("refused a watch")
	}
	if req.Allowed != nil && req.Allowed() != nil { // a Recheck may have just missed the watcher
		s.recheck.Store(true)
		s.Rouse()
	}
}

// create is Create. The error says that the user has no memory for the watcher.
func (s *Stream) create(req Request) error {
	h := s.hub
	current, compacted := h.source.Revision()
	h.mu.Lock()
	defer h.mu.Unlock()
	defer h.wake()
	if s.closed {
		return nil
	}
	now := max(current, h.published, req.Current)
	if req.Oldest <= now {
		compacted = max(compacted, req.Oldest)
	}
	w := &watcher{
		stream: s, span: newSpan(req.Key, req.End), key: req.Key, end: req.End, start: req.StartRevision,
		prevKV: req.PrevKV, fragment: req.Fragment, allowed: req.Allowed, idle: true,
	}
	if req.NoPut {
		w.filter |= noPut
	}
	if req.NoDelete {
		w.filter |= noDelete
	}
	if w.span.empty() {
		s.refuse(now, errEmptyRange.Error())
		return nil
	}
	if w.id = req.ID; w.id == 0 {
		w.id = s.watchers.pickID()
	} else if s.watchers.byID[w.id] != nil {
		s.refuse(now, errDuplicateID.Error())
		return nil
	}
	if len(s.watchers.byID) == 0 {
		s.user = req.User
	}
	if s.user != "" && !h.opt.Open.TryTake(s.user, w.memory()) {
		err := NoMemory(s.user, h.opt.Open.Users()[s.user])
		s.refuse(now, err.Error())
		return err
	}
	s.watchers.byID[w.id] = w
	h.count(w, 1)
	if req.ProgressNotify {
		s.watchers.notify[w] = struct{}{}
	}
	s.queue.pushControl(Response{WatchID: w.id, Created: true, Revision: now})
	h.markForWake(s)
	if w.start == 0 || w.start > now {
		w.next = max(w.start, now+1)
		h.markSynced(w)
		return nil
	}
	// Take the short way where it is one; else the workers get it.
	h.enterUnsynced(w, w.start)
	if !h.trySync(w, compacted) {
		s.behind.waiting.push(w)
		h.schedule(s)
	}
	return nil
}

// Refuse queues the answer to a creation that is cancelled at once.
func (s *Stream) Refuse(reason string) {
	h := s.hub
	current, _ := h.source.Revision()
	h.mu.Lock()
	defer h.mu.Unlock()
	defer h.wake()
	s.refuse(max(current, h.published), reason)
}

// refuse is Refuse under h.mu.
func (s *Stream) refuse(revision int64, reason string) {
	s.queue.pushControl(Response{WatchID: NoWatch, Created: true, Canceled: true, CancelReason: reason, Revision: revision})
	s.hub.markForWake(s)
}

// Cancel ends a watcher and queues the answer. What is still queued for the
// watcher is not sent, unless progress of the stream is queued behind it. An
// unknown id is not answered.
func (s *Stream) Cancel(id int64) {
	h := s.hub
	current, _ := h.source.Revision()
	h.mu.Lock()
	defer h.mu.Unlock()
	defer h.wake()
	w := s.watchers.byID[id]
	if w == nil || s.closed {
		return
	}
	h.remove(w)
	s.queue.drop(w)
	s.queue.pushControl(Response{WatchID: id, Canceled: true, Revision: max(current, h.published)})
	h.markForWake(s)
}

// remove forgets w. The caller holds h.mu.
func (h *Hub) remove(w *watcher) {
	w.stream.watchers.remove(w)
	if user := w.stream.user; user != "" {
		h.opt.Open.Free(user, w.memory())
	}
	h.stop(w)
}

// stop makes sure that w gets no more events. The caller holds h.mu.
func (h *Hub) stop(w *watcher) {
	switch w.state {
	case canceled:
		return
	case synced:
		h.index.remove(w)
	case unsynced:
		h.leaveUnsynced(w)
	}
	w.state = canceled
	h.count(w, -1)
}

// RequestProgress queues one answer for the whole stream behind everything
// that is queued, if all watchers are in sync and have reached their start;
// else there is no answer. It reports which. In both cases, watchers that want
// progress are notified of the revisions of the next 100 ms: see followup.go.
func (s *Stream) RequestProgress() bool {
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	defer h.wake()
	h.startFollowUps(s)
	if s.watchers.alive == 0 || s.behind.slow > 0 || !s.watchers.reached(h.published) {
		return false
	}
	s.told = h.published
	s.queue.pushProgressAll(h.published)
	h.markForWake(s)
	return true
}

// NotifyProgress is called in regular intervals: it queues progress for each
// watcher that wants it, is in sync, has reached its start and was sent no
// events since the last call.
func (s *Stream) NotifyProgress() {
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	defer h.wake()
	for w := range s.watchers.notify {
		if s.queue.takeIdle(w) && w.canProgress(h.published) {
			h.pushProgress(w)
		}
	}
}

// pushProgress queues the published revision for w, which can progress. The caller holds h.mu.
func (h *Hub) pushProgress(w *watcher) {
	w.told = h.published
	w.stream.queue.pushProgress(w, h.published)
	h.markForWake(w.stream)
}

// Close ends the stream and all its watchers. Pop then returns nothing.
func (s *Stream) Close() {
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	if s.closed {
		return
	}
	s.closed = true
	delete(h.streams, s)
	delete(h.following, s)
	n := 0
	for _, w := range s.watchers.byID { // nobody else touches the map now
		h.remove(w)
		if n++; n%1024 == 0 { // let others have the lock in between
			h.mu.Unlock()
			h.mu.Lock()
		}
	}
	s.behind.waiting = fifo[*watcher]{}
	s.queue.close()
}

// Pop takes the next response from the queue, false if there is none now.
func (s *Stream) Pop() (Response, bool) {
	if s.recheck.Load() && s.recheck.Swap(false) {
		s.revokeDenied()
	}
	for {
		resp, events, ok, hungry := s.queue.take()
		if hungry {
			s.hub.mu.Lock()
			s.hub.schedule(s)
			s.hub.mu.Unlock()
		}
		// The check follows the read, so it sees every change of rights that precedes the events.
		if events.watcher == nil || !s.revokeIfDenied(events.watcher) {
			resp.Events = events.build()
			return resp, ok
		}
	}
}

// Admit waits until the client may send its next request: until not too many
// of the answers to its earlier ones are unread.
func (s *Stream) Admit(ctx context.Context) error {
	for {
		switch admitted, ended := s.queue.admits(); {
		case ended:
			select {
			case <-s.hub.done:
				return ErrStopped
			default:
				return ErrClosed
			}
		case admitted:
			return nil
		}
		select {
		case <-s.queue.controlPopped:
		case <-s.hub.done:
			return ErrStopped
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Done is closed when the hub has stopped: nothing will come any more.
func (s *Stream) Done() <-chan struct{} { return s.hub.done }

// Rouse signals Wake: there is something else to do than to pop.
func (s *Stream) Rouse() { signal(s.queue.wake) }

// Wake is signalled when there may be something to pop, by Rouse, and at the
// end of the stream.
func (s *Stream) Wake() <-chan struct{} { return s.queue.wake }
