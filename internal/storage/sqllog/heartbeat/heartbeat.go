// Package heartbeat bounds how long a dead client keeps its locks and snapshots in a SQL
// database. TCP keepalives cannot do that, because a proxy answers them. So the database ends
// every transaction whose client is silent for Limit, and a live client that is busy elsewhere
// sends heartbeats.
package heartbeat

import (
	"cmp"
	"context"
	"fmt"
	"sync/atomic"
	"time"
)

// Statement is a heartbeat in every database.
const Statement = "SELECT 1"

var testLimit atomic.Int64

// Limit is how long a session that holds locks may be silent, in whole seconds.
func Limit() time.Duration { return cmp.Or(time.Duration(testLimit.Load()), 10*time.Second) }

// ReaderLimit is Limit for a snapshot, which blocks no request.
func ReaderLimit() time.Duration { return 3 * Limit() }

// IdleTime is how long a pool keeps an unused connection. MySQL applies Limit to those too.
func IdleTime() time.Duration { return Limit() * 4 / 5 }

// SetLimit is for tests. It affects new connections; 0 restores the default.
func SetLimit(limit time.Duration) { testLimit.Store(int64(limit)) }

// Heartbeat keeps one connection alive. Until Stop, the connection may be used only in Do.
type Heartbeat struct {
	turn   chan struct{} // holds a value while the connection is in use
	cancel context.CancelFunc
	done   chan struct{}
	failed error // turn; the error of a heartbeat, after which none is sent
}

// Start calls send regularly until Stop.
func Start(send func(context.Context) error) *Heartbeat {
	ctx, cancel := context.WithCancel(context.Background())
	h := &Heartbeat{turn: make(chan struct{}, 1), cancel: cancel, done: make(chan struct{})}
	go func() {
		defer close(h.done)
		tick := time.NewTicker(Limit() / 10)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
			case <-ctx.Done():
				return
			}
			select {
			case h.turn <- struct{}{}:
				h.beat(ctx, send)
				<-h.turn
			default: // a statement is running
			}
		}
	}()
	return h
}

func (h *Heartbeat) beat(ctx context.Context, send func(context.Context) error) {
	if ctx.Err() != nil || h.failed != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, ReaderLimit())
	defer cancel()
	h.failed = send(ctx)
}

// Do runs fn between two heartbeats, unless one has failed. Its error may have been the only
// notice that the transaction was rolled back: Galera would then commit each of fn's statements.
func (h *Heartbeat) Do(ctx context.Context, fn func() error) error {
	select {
	case h.turn <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { <-h.turn }()
	if h.failed != nil {
		return fmt.Errorf("a heartbeat had failed: %w", h.failed)
	}
	return fn()
}

// Finish ends the heartbeats. Unless ctx ends, it leaves the connection intact for a commit.
func (h *Heartbeat) Finish(ctx context.Context) error {
	defer h.Stop()
	return h.Do(ctx, func() error {
		h.cancel()
		return nil
	})
}

// Stop ends the heartbeats at once, which may break the connection. It may be called again.
func (h *Heartbeat) Stop() {
	h.cancel()
	<-h.done
}
