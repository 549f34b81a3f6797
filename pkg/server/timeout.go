package server

import (
	"context"
	"sync/atomic"
	"time"
)

// lazyTimeoutContext starts its timeout on the first call to Done. Most reads never wait,
// and a timer would cost more than the read itself.
type lazyTimeoutContext struct {
	context.Context
	timeout time.Duration
	timed   atomic.Pointer[timedContext] // nil until somebody waits
}

type timedContext struct {
	context.Context
	cancel context.CancelFunc
}

// withTimeout applies RequestTimeout to ctx, unless ctx has an earlier deadline.
func (s *Server) withTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return withLazyTimeout(ctx, s.cfg.RequestTimeout)
}

func withLazyTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) <= timeout {
		return ctx, func() {}
	}
	b := &lazyTimeoutContext{Context: ctx, timeout: timeout}
	return b, b.stop
}

// Done starts the timeout.
func (b *lazyTimeoutContext) Done() <-chan struct{} {
	if t := b.timed.Load(); t != nil {
		return t.Done()
	}
	ctx, cancel := context.WithTimeout(b.Context, b.timeout)
	if !b.timed.CompareAndSwap(nil, &timedContext{ctx, cancel}) {
		cancel()
	}
	return b.timed.Load().Done()
}

func (b *lazyTimeoutContext) Err() error {
	if t := b.timed.Load(); t != nil {
		return t.Err()
	}
	return b.Context.Err()
}

func (b *lazyTimeoutContext) Deadline() (time.Time, bool) {
	if t := b.timed.Load(); t != nil {
		return t.Deadline()
	}
	return b.Context.Deadline()
}

// Value looks in the context of Done. Contexts made from b are then its children, and
// need no goroutine of their own.
func (b *lazyTimeoutContext) Value(key any) any {
	if t := b.timed.Load(); t != nil {
		return t.Value(key)
	}
	return b.Context.Value(key)
}

func (b *lazyTimeoutContext) stop() {
	if t := b.timed.Load(); t != nil {
		t.cancel()
	}
}
