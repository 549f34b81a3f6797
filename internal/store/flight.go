package store

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/base/latency"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/pipeline"
)

// flight is a step from one state to the next that nobody has seen yet: a batch, the answers to requests that have changed nothing,
// or a trim. Flights land in order. Each waits for the one before it, and then for its own batch to be durable.
type flight struct {
	state *state
	ev    *evaluation     // nil for a trim
	batch *eventlog.Batch // nil unless it is provisional
	group *group          // nil unless it answers requests
	sent  time.Time       // zero unless it has a batch of this store
	read  func() error    // waits for the values that responses and events need
	show  func() error    // publishes the state; its error goes to the requests

	landed chan struct{} // closed when it was shown, or err is set
	err    error         // why it was not shown: pipeline.ErrDropped, or an eventlog.ErrUnknown
}

// flights are those that the committer has launched, oldest first, until it sees that they have landed.
type flights struct {
	list    []*flight     // owned by the committer
	sending latency.Meter // how long the log keeps the committer
	waiting latency.Meter // how long a batch is provisional afterwards
}

// tip returns the state on which the next batch is evaluated.
func (s *Store) tip() *state {
	if n := len(s.flights.list); n > 0 {
		return s.flights.list[n-1].state
	}
	return s.current()
}

// tipValue is the cache of an evaluation on the tip. Provisional values never enter the real one: if they are dropped, their seqs
// get other values.
func (s *Store) tipValue(seq int64) ([]byte, bool) {
	for _, f := range s.flights.list {
		if f.ev != nil && f.ev.firstSeq <= seq && seq <= f.state.seq {
			return f.ev.value(seq)
		}
	}
	return s.values.cache.get(seq)
}

// newFlight returns the flight of ev, and starts to read its values. g is nil for the batch of another instance.
func (s *Store) newFlight(ctx context.Context, ev *evaluation, g *group) *flight {
	missing := ev.missing(s.opt.PrevBytes)
	f := &flight{state: &ev.state, ev: ev, group: g, read: s.values.startFill(ctx, missing)}
	f.show = func() error {
		err := f.read()
		for try := 0; errors.Is(err, ErrUnavailable) && try < fillTries; try++ {
			time.Sleep(resolvePause << try)
			err = s.values.fill(ctx, missing)
		}
		if err = s.isolateDamage(ctx, ev, f.requests(), missing, err); err != nil {
			ev.dropUnread()
			// The batch is durable, but nobody can be told its results.
			err = fmt.Errorf("%w: reading values: %w", eventlog.ErrUnknown, err)
		}
		s.publish(ev)
		return err
	}
	return f
}

// fillTries is how often the values that a durable batch needs are read again. If all
// tries fail, events lose their PrevKv, which some watchers take for an error.
const fillTries = 5

func (f *flight) requests() []*request {
	if f.group == nil {
		return nil
	}
	return f.group.requests
}

// launch lets flights land after the earlier ones. It reports whether it has waited for that.
func (s *Store) launch(ctx context.Context, flights ...*flight) (waited bool) {
	for _, f := range flights {
		var before *flight
		if n := len(s.flights.list); n > 0 {
			before = s.flights.list[n-1]
		}
		f.landed = make(chan struct{})
		s.flights.list = append(s.flights.list, f)
		now := time.Now()
		s.queue.committing.Begin(now)
		if before == nil && (f.batch == nil || s.opt.Pipeline.Ready()) {
			s.land(ctx, f, nil, now)
			if s.forgetShown() {
				s.queue.wakeUp()
			}
			continue
		}
		go func() {
			s.land(ctx, f, before, now)
			s.queue.wakeUp()
		}()
	}
	return len(s.flights.list) == 0 || s.awaitQuickLanding()
}

// quickLanding bounds awaitQuickLanding, in multiples of the time that sending a batch takes.
const quickLanding = 4

// awaitQuickLanding waits for the newest flight if batches become durable sooner than the next one could be sent. That one can then
// take along the next requests of the same clients.
func (s *Store) awaitQuickLanding() (landed bool) {
	now := time.Now()
	sending := s.flights.sending.Read(now).Typical
	if s.flights.waiting.Read(now).Typical >= sending {
		return false
	}
	select {
	case <-s.flights.list[len(s.flights.list)-1].landed:
		return true
	case <-time.After(quickLanding * sending):
		return false
	}
}

// land shows f once the flight before it is shown and its own batch is durable, and answers its requests. If f is dropped,
// they stay open.
func (s *Store) land(ctx context.Context, f, before *flight, launched time.Time) {
	defer close(f.landed)
	defer func() { s.queue.committing.End(time.Now()) }()
	if before != nil {
		<-before.landed
		f.err = before.err
	}
	if f.err == nil && f.batch != nil {
		f.err = s.awaitDurable(ctx, f.batch)
	}
	if !f.sent.IsZero() {
		s.flights.waiting.Observe(time.Now(), time.Since(launched))
		s.opt.OnCommit(len(f.requests()), len(f.ev.records), time.Since(f.sent))
	}
	err := f.err
	if err == nil {
		err = f.show()
	} else {
		_ = f.read() // it must not outlast the requests
	}
	switch {
	case errors.Is(err, pipeline.ErrDropped):
	case err != nil:
		if final := s.failBatch(f.requests(), err); final != nil {
			s.queue.fail(final)
		}
	case f.group != nil:
		f.group.expected = s.queue.len() + len(f.group.requests)
		completeRequests(f.group.requests, nil)
	}
}

// awaitDurable returns nil, pipeline.ErrDropped, or an eventlog.ErrUnknown if the store or the log has ended. Until then it never
// gives up: later batches wait for the same answer, and each request has its own timeout.
func (s *Store) awaitDurable(ctx context.Context, batch *eventlog.Batch) error {
	for pause := resolvePause; ; pause = min(2*pause, lastResolvePause) {
		err := s.opt.Pipeline.Await(ctx, batch)
		switch {
		case err == nil || errors.Is(err, pipeline.ErrDropped):
			return err
		case isFinal(err):
			return fmt.Errorf("%w: %w", eventlog.ErrUnknown, err)
		case pause == resolvePause:
			s.opt.Logger.WithError(err).Warn("the log did not say whether a batch is durable; asking again")
		}
		select {
		case <-time.After(pause):
		case <-s.stopping:
			return fmt.Errorf("%w: the store stopped while it waited for the batch: %w", eventlog.ErrUnknown, err)
		}
	}
}

// forgetShown forgets the flights that were shown. It reports whether the next one has landed without that.
func (s *Store) forgetShown() (failed bool) {
	for len(s.flights.list) > 0 {
		f := s.flights.list[0]
		select {
		case <-f.landed:
		default:
			return false
		}
		if f.err != nil {
			return true
		}
		s.flights.list = slices.Delete(s.flights.list, 0, 1)
	}
	return false
}

// drain waits until all flights have landed, and returns why the last one was not shown. The requests of dropped flights
// join g, ahead of its own.
func (s *Store) drain(g *group) (err error) {
	var dropped []*request
	for _, f := range s.flights.list {
		<-f.landed
		if err = f.err; errors.Is(err, pipeline.ErrDropped) {
			dropped = append(dropped, f.requests()...)
		}
	}
	s.flights.list = nil
	s.opt.Pipeline.Rewind()
	if len(dropped) > 0 {
		g.requests = append(dropped, g.requests...)
		g.trace = newBatchTrace(g.requests)
	}
	return err
}

// pipelineFull reports whether the log takes no further batch until a flight has landed.
func (s *Store) pipelineFull() bool {
	batches := 0
	for _, f := range s.flights.list {
		if !f.sent.IsZero() {
			batches++
		}
	}
	return batches > 0 && batches >= s.opt.Pipeline.Depth()
}
