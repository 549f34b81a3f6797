package objstore

import (
	"context"
	"net"
	"sync"
	"time"

	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/net/lookup"
)

// WithTimeout is context.WithTimeoutCause for calls of a Store, but does not count name lookups. A
// caller cannot await them beforehand, because the names depend on the region and the credentials.
func WithTimeout(ctx context.Context, limit time.Duration, cause error) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	t := &timeout{due: time.Now().Add(limit), timer: time.AfterFunc(limit, func() { cancel(cause) })}
	return context.WithValue(ctx, timeoutKey{}, t), func() {
		t.timer.Stop()
		cancel(nil)
	}
}

type timeoutKey struct{}

type timeout struct {
	timer *time.Timer

	mu  sync.Mutex // held while the timer is paused
	due time.Time  // mu
}

// await pauses t while the host of address is looked up.
func (t *timeout) await(ctx context.Context, address string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.timer.Stop() {
		return
	}
	left := time.Until(t.due)
	_ = lookup.Await(ctx, address) // the dial reports the error
	t.due = time.Now().Add(left)
	t.timer.Reset(left)
}

// dialPatiently returns a dial function whose connections fail after patience without progress.
func dialPatiently(from system.Host, patience time.Duration) func(ctx context.Context, network, address string) (net.Conn, error) {
	dialer := &lookup.Dialer{From: from, Timeout: min(patience, 10*time.Second)}
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		if t, ok := ctx.Value(timeoutKey{}).(*timeout); ok {
			t.await(ctx, address)
		}
		c, err := dialer.DialContext(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return &patientConn{c, patience}, nil
	}
}
