package store

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/base/latency"
	"github.com/keelson-io/keelson/internal/base/share"
	"github.com/keelson-io/keelson/internal/base/tracing"
	"github.com/keelson-io/keelson/internal/cluster/ticket"
)

// request is a write that waits for the committer.
type request struct {
	// eval may run several times. Only the last run counts.
	eval func(*evaluation) error
	err  error
	done chan struct{} // closed when err and the results of eval are final

	patient bool // it waits for its deadline: see Options.Patient

	// abandoned is set when the client no longer waits. It may have written elsewhere since, so the request
	// joins no further batch. The server's own requests, such as alarms, stay.
	abandoned atomic.Bool
	internal  bool

	read        map[int64][]byte // values read for this request, by seq; owned in turn by the caller and the committer
	lastAttempt bool             // the committer reads the missing values, however many they are
	fills       []fill           // values that the response waits for; owned by the committer

	traced     bool
	batchTrace atomic.Pointer[batchTrace] // set by the committer if the request is traced
}

// addValues adds the values of seqs, which a needValues has asked for.
func (r *request) addValues(seqs []int64, values [][]byte) {
	if r.read == nil {
		r.read = map[int64][]byte{}
	}
	for i, value := range values {
		r.read[seqs[i]] = value
	}
}

// maxQueuedBytes is the default of Options.QueueBytes. When the queue is full, further
// requests wait for room in it.
const maxQueuedBytes = 128 << 20

// queue holds the requests that wait for the committer.
type queue struct {
	bytes   *share.Room
	wake    chan struct{} // 1 buffered: the committer may have something to do
	stopped chan struct{} // closed when the committer has stopped

	committing latency.Meter

	mu       sync.Mutex
	requests []*request
	rider    *request // joins the next batch, but starts none
	awaited  int      // the number of requests that wakes the committer again
	closed   bool
	err      error // why the committer must stop: see fail
}

func newQueue(bytes int64) *queue {
	return &queue{
		bytes:   share.NewRoom(bytes),
		wake:    make(chan struct{}, 1),
		stopped: make(chan struct{}),
	}
}

func (q *queue) wakeUp() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

func (q *queue) push(r *request) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return ErrStopped
	}
	q.requests = append(q.requests, r)
	if len(q.requests) == 1 || len(q.requests) == q.awaited {
		q.wakeUp()
	}
	return nil
}

func (q *queue) len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.requests)
}

// await reports whether n requests are queued within limit. Only the committer may call it.
func (q *queue) await(n int, limit time.Duration) bool {
	defer q.wakeUp() // it may have taken a signal that had another cause
	q.mu.Lock()
	q.awaited = n
	q.mu.Unlock()
	for late := time.After(limit); q.len() < n; {
		select {
		case <-q.wake:
		case <-late:
			return false
		}
	}
	return true
}

// take removes all requests from the queue and returns them.
func (q *queue) take() []*request {
	q.mu.Lock()
	defer q.mu.Unlock()
	requests := q.requests
	q.requests = nil
	if len(requests) > 0 && q.rider != nil {
		requests, q.rider = append(requests, q.rider), nil
	}
	return requests
}

// setRider lets r, which may be nil, join the next batch. It reports whether r has replaced another request.
func (q *queue) setRider(r *request) (replaced bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	replaced, q.rider = q.rider != nil, r
	return replaced
}

// close refuses further requests.
func (q *queue) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
}

// fail makes the committer stop with err.
func (q *queue) fail(err error) {
	q.mu.Lock()
	q.err = err
	q.mu.Unlock()
	q.wakeUp()
}

// failure returns the error of fail, or nil.
func (q *queue) failure() error {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.err
}

// RejectQueued fails the writes that wait for their batch with ErrUnavailable. None of them takes effect.
func (s *Store) RejectQueued() { completeRequests(s.queue.take(), ErrUnavailable) }

// maxAttempts limits how often a request leaves the committer to read more values. On the
// last attempt the committer reads them itself.
const maxAttempts = 128

// submit hands eval to the committer and waits until its effects are durable. If ctx ends
// or the request times out first, it takes effect only if it has been sent. cost is the request's
// memory in bytes plus its scanCost. If eval needs many uncached values, submit reads them
// itself, so that other requests do not wait.
func (s *Store) submit(ctx context.Context, cost int64, eval func(*evaluation) error) error {
	var read map[int64][]byte
	for turn := 1; ; turn++ {
		r := &request{eval: eval, done: make(chan struct{}), read: read, lastAttempt: turn == maxAttempts}
		err := s.submitDurably(ctx, cost, r)
		if err == nil {
			return nil
		}
		need, ok := errors.AsType[*needValues](err)
		if !ok {
			return err
		}
		values, err := s.values.read(ctx, need.seqs)
		if err != nil && !errors.Is(err, ErrCompacted) { // compacted values have newer ones
			return err
		}
		r.addValues(need.seqs, values)
		read = r.read
	}
}

func (s *Store) submitOnce(ctx context.Context, cost int64, r *request) error {
	if r.traced = tracing.On(ctx); r.traced {
		defer r.recordSpans(ctx, time.Now())
	}
	user, weight := auth.UserOf(ctx), cost+1024
	if err := s.acquire(ctx, user, weight); err != nil {
		return err
	}
	r.patient, r.internal = s.isPatient(ctx), auth.IsInternal(ctx)
	if err := s.queue.push(r); err != nil {
		s.queue.bytes.Free(user, weight)
		return err
	}
	err := s.await(ctx, r)
	if err == nil {
		s.queue.bytes.Free(user, weight)
		return r.err
	}
	r.abandoned.Store(true)
	go func() { // the memory is in use until the committer has finished with the request
		<-r.done
		s.queue.bytes.Free(user, weight)
	}()
	return err
}

// await returns nil once r is done, or why its client waits no longer.
func (s *Store) await(ctx context.Context, r *request) error {
	for {
		select {
		case <-r.done:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		case <-s.timeout.expired():
			if !r.patient || !s.opt.Patient() {
				return ErrTimeout
			}
		}
	}
}

func (s *Store) isPatient(ctx context.Context) bool {
	_, ok := ctx.Deadline()
	return ok && s.opt.Patient != nil
}

// acquire waits until the queue has room for weight more bytes of a user. No write is patient here,
// because nothing bounds the memory of those that wait.
func (s *Store) acquire(ctx context.Context, user string, weight int64) error {
	if s.queue.bytes.TryTake(user, weight) {
		return nil
	}
	if s.opt.RequestTimeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, s.opt.RequestTimeout, ErrTimeout)
		defer cancel()
	}
	if s.queue.bytes.Take(ctx, user, weight) != nil {
		return context.Cause(ctx)
	}
	return nil
}

// submitFor is submit for an eval with a result. It also checks the caller's right to
// make the request. If ctx ends first, eval may still run, so the result is read only
// after submit has returned nil.
func submitFor[R any](ctx context.Context, s *Store, cost int64, eval func(*evaluation) (R, error)) (R, error) {
	if t, ok := ticket.From(ctx); ok {
		eval = withReceipt(t, eval)
	}
	var result R
	err := s.submit(ctx, cost, func(ev *evaluation) (err error) {
		if err := ev.check(ctx); err != nil {
			return err
		}
		result, err = eval(ev)
		return err
	})
	if err != nil {
		if quota, ok := errors.AsType[*quotaError](err); ok {
			s.logQuota(quota)
		}
		var none R
		return none, err
	}
	return result, nil
}

// sharedTimeout times out requests. A timer per request would cost more than the rest of
// the wait, so requests that start at about the same time share one.
type sharedTimeout struct {
	limit   time.Duration // 0 means no limit
	current atomic.Pointer[sharedTimer]
}

// sharedTimer is the timer for all requests that start no later than last.
type sharedTimer struct {
	last    time.Time
	expired chan struct{}
}

// expired returns a channel that is closed after limit, or up to an eighth of it later.
func (p *sharedTimeout) expired() <-chan struct{} {
	if p.limit <= 0 {
		return nil
	}
	now := time.Now()
	if r := p.current.Load(); r != nil && !now.After(r.last) {
		return r.expired
	}
	slack := p.limit / 8
	r := &sharedTimer{last: now.Add(slack), expired: make(chan struct{})}
	time.AfterFunc(p.limit+slack, func() { close(r.expired) })
	p.current.Store(r)
	return r.expired
}
