package store

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/eventlog"
)

func completeRequests(requests []*request, err error) {
	for _, r := range requests {
		if r.err == nil {
			r.err = err
		}
		close(r.done)
	}
}

// trimSlice is how many records are taken out of the index between two batches. That
// takes well below a millisecond.
const trimSlice = 500

// commitLoop is the committer, the only goroutine that creates states.
func (s *Store) commitLoop(ctx context.Context) (err error) {
	// The cancellation of one caller must not reach the log: a batch belongs to many
	// callers.
	background := context.WithoutCancel(ctx)
	var g *group
	defer func() {
		s.queue.close()
		_ = s.drain(g) // each flight has told its own requests
		refuse(g.requests, stoppedBy(err))
		completeRequests(s.queue.take(), stoppedBy(err))
		close(s.queue.stopped)
	}()
	s.noteTrimmed(s.current())
	for stopping := false; ; {
		// Let the clients run that were just answered, and new ones. The larger the batch, the
		// less an fsync costs each of its requests.
		runtime.Gosched()
		g = new(group)
		if s.forgetShown() {
			_ = s.drain(g) // each flight has told its own requests
		}
		if !s.pipelineFull() {
			g.requests = append(g.requests, s.queue.take()...)
		}
		if err := s.queue.failure(); err != nil {
			return err
		}
		switch {
		case len(g.requests) > 0:
			s.queue.committing.Begin(time.Now())
			err := s.commit(background, g)
			s.queue.committing.Discard()
			if g = new(group); err != nil {
				return err
			}
		case len(s.flights.list) > 0: // they wake the committer when they land
		case stopping:
			return nil
		case ctx.Err() == nil:
			if err := s.follow(background); err != nil {
				return err
			}
		}
		s.trim(background)
		if stopping && len(s.flights.list) > 0 {
			<-s.flights.list[0].landed
			continue
		}
		select {
		case <-s.queue.wake:
		case <-ctx.Done():
			stopping = true
			s.queue.close()
		}
	}
}

// refuse fails requests that may have been evaluated, on a state that was never published.
func refuse(requests []*request, err error) {
	for _, r := range requests {
		r.err = nil
	}
	completeRequests(requests, err)
}

// stoppedBy returns the error for requests that were still queued when cause ended the committer.
func stoppedBy(cause error) error {
	if errors.Is(cause, eventlog.ErrLost) {
		return fmt.Errorf("%w: %w", ErrStopped, eventlog.ErrLost)
	}
	return ErrStopped
}

// Pending returns how long batches have been in flight without one finishing; 0 if there is none.
func (s *Store) Pending() time.Duration { return s.queue.committing.Read(time.Now()).Age }

// group is the requests of one batch, across the attempts to commit it.
type group struct {
	requests []*request
	isolated bool // it is part of a rejected batch, so no requests join it
	bulky    bool // at the last evaluation: see bulkyBytes
	trace    *batchTrace
	diskFull bool // at the last evaluation
	waited   bool // the committer has waited until it landed
	expected int  // set when it lands: its requests, and those in the queue

	// fence is a position that the head had after all requests had arrived, or -1. It is read
	// only once: otherwise the writes of other instances could hold up a read forever.
	fence eventlog.Position
}

// commit evaluates requests, appends their effects as one batch, and launches the flight
// that publishes the new state and answers everyone. An error is final.
func (s *Store) commit(ctx context.Context, g *group) error {
	g.fence, g.trace = -1, newBatchTrace(g.requests)
	for mode, idle, lost := s.firstMode(g), 0, 0; ; {
		base, start := s.tip().position, time.Now()
		err := s.attempt(ctx, g, mode)
		if err == nil {
			if g.waited {
				s.linger(g.expected, time.Since(start))
			}
			return nil
		}
		if errors.Is(err, errNotFound) {
			lost++
		}
		var step step
		step, mode = setback{
			mode: mode, err: err, requests: len(g.requests), lost: lost,
			diskFilled: !g.diskFull && s.opt.DiskFull(), competes: s.opt.AppendInTurn != nil && g.fence <= base,
		}.next()
		switch step {
		case fail:
			return s.failBatch(g.requests, err)
		case halve:
			return s.commitHalves(ctx, g.requests)
		case catchUp:
			if err := s.catchUp(ctx, g); err != nil {
				return s.failBatch(g.requests, err)
			}
		case repeat:
		}
		if s.tip().position > base {
			idle = 0
		}
		if idle++; max(idle, lost) > maxRetries {
			return s.failBatch(g.requests, fmt.Errorf("nothing of the batch was appended: %w", err))
		}
	}
}

// maxRetries limits how often a batch is evaluated again on an unchanged state, or after a
// write fault has kept it out of the log.
const maxRetries = 10

// commitHalves bisects a rejected batch, so that only the requests that cause this fail.
func (s *Store) commitHalves(ctx context.Context, requests []*request) error {
	first, second := requests[:len(requests)/2], requests[len(requests)/2:]
	if err := s.commit(ctx, &group{requests: first, isolated: true}); err != nil {
		return s.failBatch(second, err)
	}
	return s.commit(ctx, &group{requests: second, isolated: true})
}

// attemptPlain commits g on the assumption that no other instance has written.
func (s *Store) attemptPlain(ctx context.Context, g *group) error {
	ev := s.newEvaluation(s.tip(), s.tipValue)
	if err := s.evaluate(ctx, ev, g, maxRounds); err != nil {
		return err
	}
	return s.appendEvaluated(ctx, ev, g)
}

// appendEvaluated commits ev, the evaluation of g, if the head is still its base.
func (s *Store) appendEvaluated(ctx context.Context, ev *evaluation, g *group) error {
	if len(ev.records) == 0 {
		return s.answer(ctx, ev, g, func() error { return s.checkFence(ctx, ev, g) })
	}
	f, batch, start := s.newFlight(ctx, ev, g), ev.batch(), time.Now()
	err := s.opt.Pipeline.Send(ctx, batch)
	s.noteSent(start)
	provisional, err := s.outcome(ctx, g, batch, start, err)
	if err != nil {
		_ = f.read() // the next evaluation reads again
		return err
	}
	s.launchAfter(ctx, &missed{}, f, batch, start, provisional)
	return nil
}

// noteSent records that the log has taken a batch, or refused it, since start.
func (s *Store) noteSent(start time.Time) {
	s.contention.commit = time.Since(start)
	s.flights.sending.Observe(time.Now(), s.contention.commit)
}

// answer answers the requests of ev, which has no records, once fence has succeeded and the state of ev is published.
func (s *Store) answer(ctx context.Context, ev *evaluation, g *group, fence func() error) error {
	missing := ev.missing(s.opt.PrevBytes)
	read := s.values.startFill(ctx, missing)
	err := fence()
	readErr := read()
	if err != nil {
		return err
	}
	if err := s.isolateDamage(ctx, ev, g.requests, missing, readErr); err != nil {
		return err
	}
	g.waited = s.launch(ctx, &flight{state: &ev.state, ev: ev, group: g, read: nothing, show: nothing})
	return nil
}

func nothing() error { return nil }

// isBehind reports whether err means that the log is ahead of the state: the head has
// moved, or another instance's compaction has deleted a value.
func isBehind(err error) bool {
	return errors.Is(err, eventlog.ErrStale) || errors.Is(err, eventlog.ErrCompacted)
}

// failBatch fails requests whose batch was not appended or has an unknown outcome. It
// returns err if that is fatal for the store.
func (s *Store) failBatch(requests []*request, err error) error {
	final := isFinal(err)
	switch {
	case errors.Is(err, eventlog.ErrUnknown):
		refuse(requests, fmt.Errorf("%w: %w", ErrUnknownOutcome, err))
	case final:
		refuse(requests, fmt.Errorf("%w: %w", ErrStopped, err))
	case errors.Is(err, eventlog.ErrFull):
		refuse(requests, fmt.Errorf("%w: %w", ErrNoSpace, err))
	default:
		s.opt.Logger.WithError(err).Warn("the log refused a batch of writes; its clients wait or get Unavailable")
		refuse(requests, fmt.Errorf("%w: %w", ErrUnavailable, err))
	}
	if final {
		return err
	}
	return nil
}

// maxReads is how many values the committer reads from the log for one request at a
// time, while the others wait. maxRounds is how often it does so: after each read, the
// request is evaluated again from its beginning.
const (
	maxReads  = 32
	maxRounds = 4
)

// evaluate runs the requests of g on ev, and reads values for each at most rounds times. A
// request that fails does not affect the others.
func (s *Store) evaluate(ctx context.Context, ev *evaluation, g *group, rounds int) error {
	g.trace.begin("evaluate")
	g.diskFull = s.opt.DiskFull()
	ev.quota = quota{s.opt.QuotaBytes, s.quotaUsed(&ev.state), s.opt.MemberID, g.diskFull, s.opt.UserQuotaBytes, s.opt.UserLeases, s.opt.CompactEarly}
	ev.reserve(len(g.requests))
	for _, r := range g.requests {
		if r.abandoned.Load() && !r.internal {
			r.err, r.fills = ErrTimeout, nil
			continue
		}
		for round := 0; ; round++ {
			ev.run(r)
			if r.err == nil {
				break
			}
			var need *needValues
			if !errors.As(r.err, &need) || (len(need.seqs) > maxReads || round == rounds) && !r.lastAttempt {
				break // if many values are needed, submit reads them
			}
			read, err := s.values.read(ctx, need.seqs)
			if isDamage(err) {
				r.err = err
				break
			}
			if err != nil {
				return err
			}
			r.addValues(need.seqs, read)
		}
	}
	s.compactEarly(ev)
	g.bulky = valueBytes(ev.records) > bulkyBytes
	g.trace.beginAppend(ev)
	return nil
}

// run evaluates r once.
func (ev *evaluation) run(r *request) {
	first := len(ev.fills)
	ev.requestValues = r.read
	ev.begin()
	r.err = r.eval(ev)
	r.fills = slices.Clip(ev.fills[first:])
	if r.err != nil && ev.sub > 0 {
		panic(fmt.Sprintf("store: a request failed after it had changed something: %v", r.err))
	}
}

// isolateDamage handles err, the result of reading missing. If a value is damaged, only the
// requests that need it fail, and events omit it, so one damaged record does not block all
// writes. Any other error is returned.
func (s *Store) isolateDamage(ctx context.Context, ev *evaluation, requests []*request, missing []fill, err error) error {
	if !isDamage(err) {
		return err
	}
	damaged, err := s.values.fillEach(ctx, missing)
	if err != nil {
		return err
	}
	for _, event := range ev.events {
		delete(damaged, event.PrevKv)
	}
	ev.dropUnread()
	for _, r := range requests {
		for _, f := range r.fills {
			if damage := damaged[f.kv]; damage != nil && r.err == nil {
				r.err = damage
			}
		}
	}
	return nil
}

// dropUnread removes the PrevKv of events whose value could not be read. A watcher gets
// none for a compacted version either, and an empty value would be wrong.
func (ev *evaluation) dropUnread() {
	for _, event := range ev.events {
		if event.PrevKv != nil && event.PrevKv.Value == nil {
			event.PrevKv = nil
		}
	}
}

// maxPrevBytes is the default of Options.PrevBytes. A request of a few bytes may
// overwrite or delete all data, and most watchers do not need the previous values.
// Beyond this bound, the batch has no events, and each watcher reads what it needs from
// the history.
const maxPrevBytes = 64 << 20

// missing fills in the values that are in memory, and returns the rest. If the previous
// values take more than maxPrev bytes, it leaves them out.
func (ev *evaluation) missing(maxPrev int64) []fill {
	ev.omitEvents = ev.prevBytes > maxPrev
	waiting := [][]fill{ev.fills, ev.prevs}
	if ev.omitEvents {
		waiting = waiting[:1]
	}
	var rest []fill
	for _, fills := range waiting {
		for _, f := range fills {
			if value, ok := ev.value(f.seq); ok {
				f.kv.Value = value
			} else {
				rest = append(rest, f)
			}
		}
	}
	return rest
}

// checkFence is for a batch without records. That is a read, and its state may be old.
func (s *Store) checkFence(ctx context.Context, ev *evaluation, g *group) error {
	if g.fence < 0 {
		head, err := s.log.Head(ctx)
		if err != nil {
			return err
		}
		g.fence = head
	}
	if ev.base < g.fence {
		return eventlog.ErrStale
	}
	return nil
}

func (ev *evaluation) batch() *eventlog.Batch {
	return &eventlog.Batch{ID: eventlog.NewBatchID(), Base: ev.base, Records: ev.records, Receipts: ev.receipts}
}

// publish makes the state of an appended batch visible, and tells the listener.
func (s *Store) publish(ev *evaluation) {
	applied := Applied{Revision: ev.state.revision, Events: ev.events, NoPrev: ev.noPrev && len(ev.superseded) > 0}
	if ev.omitEvents {
		applied.Events = nil
	}
	for i := range ev.records {
		switch r := &ev.records[i]; r.Kind {
		case eventlog.KindPut:
			s.values.cache.put(r.Seq, r.Value)
		case eventlog.KindLeaseGrant:
			if g, ok := ev.state.lease(r.Lease); ok && g.seq == r.Seq {
				applied.Granted = append(applied.Granted, g.asLease())
			}
		case eventlog.KindLeaseRevoke:
			if _, ok := ev.state.lease(r.Lease); !ok {
				applied.Revoked = append(applied.Revoked, r.Lease)
			}
		case eventlog.KindAlarmRaise, eventlog.KindAlarmDisarm:
			s.logAlarm(alarm{alarm: r.Alarm, quota: r.TTL}, r.Kind == eventlog.KindAlarmRaise)
		case eventlog.KindLogin:
			s.tokens.Add(r)
		}
	}
	for _, seq := range ev.superseded {
		s.values.cache.drop(seq)
	}
	if before := s.current(); ev.state.compacted > before.revision {
		s.deleter.addGaps(gapsIn(ev.records, before))
	}
	was, is := s.Auth(), &ev.state.auth
	applied.AuthChanged = was.Revision() != is.Revision() || was.Enabled() != is.Enabled()
	told := s.swapState(ev.state)
	if s.listener.OnApply != nil {
		s.listener.OnApply(applied)
	}
	close(told)
	s.noteTrimmed(&ev.state)
}

// logAlarm tells the operator that an alarm was raised or disarmed.
func (s *Store) logAlarm(a alarm, raised bool) {
	log := s.opt.Logger.WithField("alarm", pb.AlarmType(a.alarm).String())
	switch {
	case !raised:
		log.Info("an alarm was disarmed")
	case a.quota != 0:
		log.WithField("quota", a.quota).Warn("the quota is used up and writes are refused: raise it, or delete keys and compact. Writes resume by themselves once there is room")
	default:
		log.Warn("an alarm was raised")
	}
}

// swapState makes st visible to readers. The caller closes the returned channel once
// OnApply has returned, or at once if there is nothing to report.
func (s *Store) swapState(st state) (told chan struct{}) {
	s.sizeCache()
	told = make(chan struct{})
	old := s.published.Swap(&published{state: st, notified: told, next: make(chan struct{})})
	close(old.next)
	return told
}

// isFinal reports whether err means that the log must not be used any more.
func isFinal(err error) bool {
	return errors.Is(err, eventlog.ErrFailed) || errors.Is(err, eventlog.ErrCorrupt) || errors.Is(err, eventlog.ErrClosed)
}

// newEvaluation begins a batch on st.
func (s *Store) newEvaluation(st *state, cached func(seq int64) ([]byte, bool)) *evaluation {
	ev := newEvaluation(st, cached, quota{}, s.opt.Now())
	ev.noPrev = s.listener.WantsPrev != nil && !s.listener.WantsPrev()
	return ev
}
