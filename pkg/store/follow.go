package store

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/pkg/eventlog"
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

// catchUp reads the log at least once, and until the state has reached position.
func (s *Store) catchUp(ctx context.Context, position eventlog.Position) error {
	for {
		if found, err := s.readTail(ctx); !found || s.Position() >= position {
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
	ev, err := s.replay(batches)
	if err == nil {
		err = s.publishReplayed(ctx, ev)
	}
	if s.opt.AppendInTurn != nil {
		s.contention.followed(len(batches), start)
	}
	return err == nil, err
}

// replay applies the batches of other instances to a copy of the newest state.
func (s *Store) replay(batches []eventlog.Batch) (*evaluation, error) {
	ev := s.newEvaluation(s.current(), s.values.cache.get)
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
	if len(ev.records) == 0 {
		return nil
	}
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
