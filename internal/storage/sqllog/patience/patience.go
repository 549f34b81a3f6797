// Package patience adapts a server's calls to a shared database whose commits are slow.
package patience

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/base/latency"
)

const (
	// maxGrace limits the extra time of a call, and how long a slow call is remembered.
	maxGrace = 25 * time.Second

	slowCall = 500 * time.Millisecond

	// A call that has waited for one commit may be followed by one that waits for those of five servers, plus one.
	queueLength = 6
)

// ErrSilent ends a call whose extra time was withdrawn.
var ErrSilent = errors.New("the database has stopped answering")

// Grace gives extra time to calls that wait for commits. One that gives up loses its place in the queue for the
// write lock, or costs another commit to learn its outcome. The plain timeout still finds a silent database: extra
// time needs a recent slow call, and ends as soon as the database fails to answer a poll.
type Grace struct {
	answers func() (lost <-chan struct{}, ok bool)
	calls   latency.Meter

	mu     sync.Mutex
	newest int64     // mu; the newest connection when the last append began
	heard  time.Time // mu; when that connection or an older one last answered
}

// NewGrace returns a Grace for a database whose polls are reported by answers.
func NewGrace(answers func() (lost <-chan struct{}, ok bool)) *Grace {
	return &Grace{answers: answers, calls: latency.Meter{Window: maxGrace}}
}

// Call runs fn, which must apply the timeout that it is given. A nil Grace adds nothing to timeout.
func (g *Grace) Call(ctx context.Context, timeout time.Duration, fn func(context.Context, time.Duration) error) error {
	if g == nil {
		return fn(ctx, timeout)
	}
	lost, ok := g.answers()
	if !ok {
		return fn(ctx, timeout)
	}
	began := time.Now()
	defer func() { g.calls.Observe(time.Now(), time.Since(began)) }()
	peak := g.calls.Read(began).Peak
	if peak < slowCall {
		return fn(ctx, timeout)
	}
	extra := min(queueLength*peak, maxGrace)
	watched, cancel := context.WithCancel(ctx)
	defer cancel()
	watch := time.AfterFunc(timeout, func() {
		select {
		case <-lost:
			cancel()
		case <-watched.Done():
		}
	})
	defer watch.Stop()
	err := fn(watched, timeout+extra)
	if errors.Is(err, context.Canceled) && ctx.Err() == nil {
		return ErrSilent
	}
	return err
}

const (
	// An append's overtime lasts while an old connection has answered within freshAnswer, but at most maxOvertime.
	freshAnswer = 2500 * time.Millisecond
	maxOvertime = 10 * time.Second
)

// Heard records an answer of the database. Connections are numbered in the order in which they were opened.
func (g *Grace) Heard(connection int64) {
	if g == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if connection <= g.newest {
		g.heard = time.Now()
	}
}

func (g *Grace) hears() bool {
	_, ok := g.answers()
	g.mu.Lock()
	defer g.mu.Unlock()
	return ok && time.Since(g.heard) < freshAnswer
}

// Overtime returns the context for an append, which outlasts the deadline of ctx while the database answers on the
// connections up to newest. That covers the first slow commit. Later connections prove nothing, because they may lead to
// a new primary. Appends must not overlap.
func (g *Grace) Overtime(ctx context.Context, newest int64) (context.Context, context.CancelFunc) {
	if g == nil || ctx.Err() != nil {
		return ctx, func() {}
	}
	g.mu.Lock()
	g.newest = newest
	g.mu.Unlock()
	longer, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		defer cancel()
		bounded, end := context.WithTimeout(longer, maxOvertime)
		defer end()
		for errors.Is(ctx.Err(), context.DeadlineExceeded) && g.hears() && bounded.Err() == nil {
			jobs.Sleep(bounded, freshAnswer/10)
		}
	})
	return overtime{longer, ctx}, func() {
		stop()
		cancel()
	}
}

// overtime ends later than its parent, but with the same error, by which the drivers tell a timeout.
type overtime struct {
	context.Context
	parent context.Context
}

func (o overtime) Deadline() (time.Time, bool) { return o.parent.Deadline() }

func (o overtime) Err() error {
	if err := o.Context.Err(); err != nil {
		return cmp.Or(o.parent.Err(), err)
	}
	return nil
}
