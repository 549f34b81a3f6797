package store

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keelson-io/keelson/pkg/eventlog"
)

// When a batch with more than bulkyBytes of values has lost, a slow link sends them ahead of its turn. Requests that
// joined it would make that start over. If the turn fails all the same, each half may still get through.
const bulkyBytes = 8 << 10

var errTooBulky = eventlog.Sentinel("the batch did not get through in its turn", eventlog.ErrStale)

func valueBytes(records []eventlog.Record) (bytes int) {
	for i := range records {
		bytes += len(records[i].Value)
	}
	return bytes
}

// attemptInTurn commits g while other instances wait. It evaluates g on top of their latest
// batches, and publishes those only afterwards: its own commit proves that they are durable.
func (s *Store) attemptInTurn(ctx context.Context, g *group) error {
	var others, own *evaluation
	var batch *eventlog.Batch
	var built time.Time
	start, sentAhead := time.Now(), g.bulky
	g.trace.begin("catch_up")
	err := s.opt.AppendInTurn(ctx, s.current().position, func(missed []eventlog.Batch) (_ *eventlog.Batch, err error) {
		if others, err = s.replay(missed); err != nil {
			return nil, err
		}
		own = s.newEvaluation(&others.state, others.value)
		if !g.isolated && !sentAhead {
			s.extend(g)
		}
		// The callers read missing values: waiting instances may occupy all connections of a pooler.
		if err := s.evaluate(ctx, own, g, 0); err != nil {
			return nil, err
		}
		batch, built = own.batch(), time.Now()
		return batch, nil
	})
	if batch != nil && len(batch.Records) > 0 {
		s.contention.commit = time.Since(built)
		err = s.outcome(ctx, g, batch, start, err)
	}
	if sentAhead && batch != nil && errors.Is(err, eventlog.ErrStale) {
		return errTooBulky
	}
	if err != nil {
		return err
	}
	s.contention.wrote(len(others.records) > 0, start)
	return s.publishBoth(ctx, others, own, g.requests)
}

// publishBoth publishes the batches of other instances, and then the one that was stored after them.
func (s *Store) publishBoth(ctx context.Context, others, own *evaluation, requests []*request) error {
	return s.publishAfter(ctx, own, requests, func() error {
		err := s.publishReplayed(ctx, others)
		if err != nil && len(own.records) > 0 {
			return fmt.Errorf("%w: reading values: %w", eventlog.ErrUnknown, err)
		}
		return err
	})
}

// extend adds the requests that have arrived while g waited, and spares them a whole round.
func (s *Store) extend(g *group) {
	s.awaitStragglers()
	if more, _ := s.queue.take(); len(more) > 0 { // commitLoop gets the error again
		g.requests = append(g.requests, more...)
		g.fence, g.trace = -1, newBatchTrace(g.requests)
	}
}
