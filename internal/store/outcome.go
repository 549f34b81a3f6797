package store

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// outcome returns the result of an append that returned err, and looks it up if it is unknown. A batch that
// was looked up is durable.
func (s *Store) outcome(ctx context.Context, g *group, batch *eventlog.Batch, start time.Time, err error) (provisional bool, _ error) {
	provisional = err == nil
	if isUnknown(err) {
		_, err = s.resolve(ctx, g, batch.ID, batch.Position(), err)
	}
	if err != nil { // else its flight reports it
		s.opt.OnCommit(len(g.requests), len(batch.Records), time.Since(start))
	}
	return provisional, err
}

var errNotFound = eventlog.Sentinel("a lookup did not find it", eventlog.ErrStale)

// An unknown batch is looked up resolveTries times, and after that while a patient request waits for it.
// The pauses double from resolvePause to lastResolvePause.
const (
	resolveTries     = 10
	resolvePause     = 10 * time.Millisecond
	lastResolvePause = 250 * time.Millisecond
)

func (g *group) awaited() bool {
	return slices.ContainsFunc(g.requests, func(r *request) bool { return r.patient && !r.abandoned.Load() })
}

// isUnknown reports whether the outcome of an append that returned err must be looked up.
func isUnknown(err error) bool {
	return errors.Is(err, eventlog.ErrUnknown) && !errors.Is(err, eventlog.ErrFailed)
}

// resolve is lookUp with retries, for a batch whose append returned the ErrUnknown cause. errNotFound
// means that the batch is not there and may be evaluated again, and ErrUnknown that the log does not answer.
func (s *Store) resolve(ctx context.Context, g *group, id eventlog.BatchID, last eventlog.Position, cause error) ([]eventlog.Batch, error) {
	s.opt.Logger.WithError(cause).Warn("the log did not say whether a batch is durable; looking it up")
	if err := s.drain(g); err != nil { // the batch shares the fate of those before it
		return nil, err
	}
	for try, pause := 1, resolvePause; ; try, pause = try+1, min(2*pause, lastResolvePause) {
		found, err := s.lookUp(ctx, id, last)
		switch {
		case found != nil:
			return found, nil
		case err == nil:
			return nil, fmt.Errorf("%w after this error: %s", errNotFound, cause.Error())
		case isFinal(err):
			return nil, fmt.Errorf("%w: %w", eventlog.ErrUnknown, err)
		case try >= resolveTries && !g.awaited():
			return nil, fmt.Errorf("%w: looking it up: %w", eventlog.ErrUnknown, err)
		}
		select {
		case <-time.After(pause):
		case <-s.stopping: // each further try could take the log's whole timeout
			return nil, fmt.Errorf("%w: the store stopped while looking it up: %w", eventlog.ErrUnknown, err)
		}
	}
}

// lookUp returns the unpublished batches through the one with this id, or nil if that is not at
// position last or before. It reads them all, because the log detects lost writes only if it is
// read without gaps.
func (s *Store) lookUp(ctx context.Context, id eventlog.BatchID, last eventlog.Position) (read []eventlog.Batch, _ error) {
	for after := s.current().position; after < last; {
		batches, err := s.log.Tail(ctx, after, int(last-after))
		if err != nil || len(batches) == 0 {
			return nil, err
		}
		after += eventlog.Position(len(batches))
		s.Notify(after) // other instances may now compact them
		for _, b := range batches {
			read = append(read, b)
			if b.ID == id {
				return read, nil
			}
		}
	}
	return nil, nil
}
