package sqllog

import (
	"context"
	"sync"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// Calls lets callers that come during a call share the next one. T has the question and
// the answer of a call.
type Calls[T any] struct {
	mu      sync.Mutex
	running bool     // mu
	next    *call[T] // mu; has not begun yet; nil if nobody waits
}

// call is a call that several callers wait for.
type call[T any] struct {
	of   T
	err  error
	done chan struct{}
}

// Join waits for a call that begins after Join was called. All callers that wait for it
// share its result. ask adds to the question, and send makes the call.
func (c *Calls[T]) Join(ctx context.Context, life *Life, ask func(*T), send func(*T) error) (of T, err error) {
	joined, ok := c.join(life, ask, send)
	if !ok {
		return of, eventlog.ErrClosed
	}
	select {
	case <-joined.done:
		return joined.of, joined.err
	case <-ctx.Done():
		return of, ctx.Err()
	}
}

func (c *Calls[T]) join(life *Life, ask func(*T), send func(*T) error) (*call[T], bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.running {
		if c.running = life.Spawn(func() { c.answer(send) }); !c.running {
			return nil, false
		}
	}
	if c.next == nil {
		c.next = &call[T]{done: make(chan struct{})}
	}
	ask(&c.next.of)
	return c.next, true
}

// answer makes calls, one at a time, until nobody waits for one.
func (c *Calls[T]) answer(send func(*T) error) {
	for {
		c.mu.Lock()
		call := c.next
		c.next = nil
		c.running = call != nil
		c.mu.Unlock()
		if call == nil {
			return
		}
		call.err = send(&call.of)
		close(call.done)
	}
}
