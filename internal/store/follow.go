package store

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/eventlog"
)

// follow applies some of the batches that other instances have written. It leaves the rest to
// the next call: the tail of a busy log is never empty, and writes may be waiting.
func (s *Store) follow(ctx context.Context) error {
	if s.opt.AppendInTurn != nil && s.wanted.Load() <= int64(s.Position()) {
		jobs.Report(ctx, jobs.Follow, nil)
		return nil // a needless read would hold up the next write for a round trip
	}
	found, err := s.readTail(ctx)
	if found {
		s.queue.wakeUp()
	}
	jobs.Report(ctx, jobs.Follow, err)
	if err == nil || isFinal(err) {
		return err
	}
	s.opt.Logger.WithError(err).Warn("cannot read other instances' writes from the log; trying again in a second")
	time.AfterFunc(time.Second, s.queue.wakeUp) // fences may be waiting
	return nil
}

// catchUp lands all flights. It then reads the log at least once, and until the state has reached the fence of g.
func (s *Store) catchUp(ctx context.Context, g *group) error {
	_ = s.drain(g) // the batch of g is not in the log, whatever has become of the others
	g.trace.begin("catch_up")
	position := max(g.fence, eventlog.Position(s.wanted.Load()))
	for {
		found, err := s.readTail(ctx)
		if !found && s.Position() < g.fence { // the fence was provisional, and is dropped
			g.fence = -1
		}
		if !found || s.Position() >= position {
			return err
		}
	}
}

// tailRecords is roughly how many records readTail reads.
const tailRecords = 1000

// readTail applies and publishes the next batches of other instances. If their compaction
// has deleted some of them, this store will never know the events in between. Only a new
// store, loaded from the log, can continue: the error is final.
func (s *Store) readTail(ctx context.Context) (found bool, err error) {
	start := time.Now()
	batches, err := s.log.Tail(ctx, s.current().position, tailRecords)
	if err == nil {
		s.contention.read(time.Since(start))
	}
	if errors.Is(err, eventlog.ErrCompacted) {
		return false, fmt.Errorf("%w: compaction has deleted records that this store has not read yet: %w", eventlog.ErrFailed, err)
	}
	if err != nil || len(batches) == 0 {
		return false, err
	}
	ev, err := s.replay(s.current(), s.values.cache.get, batches)
	if err == nil {
		err = s.publishReplayed(ctx, ev)
	}
	if s.opt.AppendInTurn != nil {
		s.contention.followed(len(batches), start)
	}
	return err == nil, err
}

// replay applies the batches of other instances to a copy of st.
func (s *Store) replay(st *state, cached func(seq int64) ([]byte, bool), batches []eventlog.Batch) (*evaluation, error) {
	ev := s.newEvaluation(st, cached)
	for i := range batches {
		for j := range batches[i].Records {
			if err := ev.replay(&batches[i].Records[j]); err != nil {
				return nil, err
			}
		}
	}
	return ev, nil
}

// publishReplayed publishes the result of replay, whose batches must be durable.
func (s *Store) publishReplayed(ctx context.Context, ev *evaluation) error {
	missing := ev.missing(s.opt.PrevBytes)
	err := s.values.fill(ctx, missing)
	if errors.Is(err, ErrCompacted) {
		ev.dropUnread()
	} else if err = s.isolateDamage(ctx, ev, nil, missing, err); err != nil {
		return err
	}
	s.contention.foreign = time.Now()
	s.publish(ev)
	return nil
}

// replay applies a record that another instance has evaluated.
func (ev *evaluation) replay(r *eventlog.Record) error {
	var prev *entry
	if r.Kind == eventlog.KindPut || r.Kind == eventlog.KindDelete {
		prev, _ = ev.lookup(stringOf(r.Key))
	}
	ev.records = append(ev.records, *r)
	if err := ev.state.apply(r); err != nil {
		return err
	}
	if r.Kind == eventlog.KindPut || r.Kind == eventlog.KindDelete {
		ev.addEvent(r, prev)
	}
	return nil
}
