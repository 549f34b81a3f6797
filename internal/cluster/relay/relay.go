// Package relay keeps a node that has fallen behind, as one with a hung disk does, from holding up its clients.
//
// There is one rule: while the cluster commits and this node applies nothing, the leader answers for it.
//
//	a write   goes to the leader as always, but its response does not wait until this node has applied it
//	a read    goes to the leader, also if it is already waiting here
//	a watch   stays here, and also gets its events from the leader
//
// A read that this node answers first waits for the writes that did not, as when the leader is gone.
//
// Sending clients away would not do. etcd's client never repeats a write that has reached a server, and a
// kube-apiserver may have no other endpoint. Relaying fails no request, so a short stall can trigger it without harm.
//
// A [Gauge] decides, and a [Switch] tells the requests.
package relay

import (
	"context"
	"errors"
	"sync/atomic"

	"google.golang.org/grpc"
)

// ErrRerouted is the cause with which a request's context ends when its route is no longer the right one.
var ErrRerouted = errors.New("the request has to take another route")

// Switch has the route of reads and watches. One goroutine calls Set, and any may call the other methods.
type Switch struct {
	route   atomic.Pointer[period[*grpc.ClientConn]]
	excused atomic.Pointer[period[bool]]
	state   atomic.Pointer[State]
	debt    atomic.Pointer[debt] // nil if this node shows all writes that it has acknowledged
}

// debt is the newest revision that was acknowledged before this node had applied it.
type debt struct {
	revision int64
	reach    func(context.Context, int64) error
}

// period is the time for which a value holds.
type period[T comparable] struct {
	value    T
	end      context.CancelFunc
	afterEnd func(func()) (stop func() bool)
}

func begin[T comparable](current *atomic.Pointer[period[T]], value T) {
	old := current.Load()
	if old != nil && old.value == value {
		return
	}
	lasts, end := context.WithCancel(context.Background())
	current.Store(&period[T]{value, end, func(f func()) func() bool { return context.AfterFunc(lasts, f) }})
	if old != nil {
		old.end()
	}
}

// NewSwitch returns the switch of a node that answers for itself.
func NewSwitch() *Switch {
	s := new(Switch)
	s.Set(State{}, nil)
	return s
}

// Set puts state into effect. leader is nil if no other node leads.
func (s *Switch) Set(state State, leader *grpc.ClientConn) {
	if !state.Relays {
		leader = nil
	}
	s.state.Store(&state)
	begin(&s.route, leader) // first, so that a read after an excused write does not stay here
	begin(&s.excused, state.Excused)
}

// Relays is State.Relays.
func (s *Switch) Relays() bool { return s.state.Load().Relays }

// Route is the way of one attempt at a request.
type Route struct {
	Leader *grpc.ClientConn // nil: this node answers

	// Keep lets the attempt finish on this route. It reports false if that is too late.
	Keep func() bool
}

// Try calls attempt with the current route, and with a context that ends when the route changes.
// If attempt then fails, the error is ErrRerouted.
func (s *Switch) Try(ctx context.Context, attempt func(context.Context, Route) error) error {
	route := s.route.Load()
	return during(ctx, route, func(ctx context.Context, keep func() bool) error {
		return attempt(ctx, Route{Leader: route.value, Keep: keep})
	})
}

// Await calls wait, which waits until this node has applied a write that the leader has answered.
// It returns nil as soon as the node is excused from that.
func (s *Switch) Await(ctx context.Context, wait func(context.Context) error) error {
	_, err := s.await(ctx, wait)
	return err
}

func (s *Switch) await(ctx context.Context, wait func(context.Context) error) (isExcused bool, _ error) {
	excused := s.excused.Load()
	if excused.value {
		return true, nil
	}
	err := during(ctx, excused, func(ctx context.Context, _ func() bool) error { return wait(ctx) })
	if errors.Is(err, ErrRerouted) {
		return true, nil
	}
	return false, err
}

// Reach is Await for a write with a revision. If the node is excused, it leaves the call of reach to CatchUp.
func (s *Switch) Reach(ctx context.Context, revision int64, reach func(context.Context, int64) error) error {
	excused, err := s.await(ctx, func(ctx context.Context) error { return reach(ctx, revision) })
	for excused {
		old := s.debt.Load()
		if old != nil && old.revision >= revision || s.debt.CompareAndSwap(old, &debt{revision, reach}) {
			break
		}
	}
	return err
}

// Owed returns the revision for which CatchUp would wait, or 0.
func (s *Switch) Owed() int64 {
	if d := s.debt.Load(); d != nil {
		return d.revision
	}
	return 0
}

// CatchUp returns once this node shows the writes that Reach has not waited for.
func (s *Switch) CatchUp(ctx context.Context) error {
	d := s.debt.Load()
	if d == nil {
		return nil
	}
	if err := d.reach(ctx, d.revision); err != nil {
		return err
	}
	s.debt.CompareAndSwap(d, nil)
	return nil
}

func during[T comparable](ctx context.Context, p *period[T], call func(ctx context.Context, keep func() bool) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	keep := p.afterEnd(func() { cancel(ErrRerouted) })
	defer keep()
	err := call(ctx, keep)
	if err != nil && errors.Is(context.Cause(ctx), ErrRerouted) {
		return ErrRerouted
	}
	return err
}
