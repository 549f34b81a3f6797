package store

import (
	"context"
	"fmt"
	"time"

	"github.com/keelson-io/keelson/pkg/eventlog"
)

// attemptInTurn commits g while other instances wait. It evaluates g on top of their latest
// batches, and publishes those only afterwards: its own commit proves that they are durable.
func (s *Store) attemptInTurn(ctx context.Context, g *group) error {
	var others, own *evaluation
	var batch *eventlog.Batch
	start := time.Now()
	g.trace.begin("catch_up")
	err := s.opt.AppendInTurn(ctx, s.current().position, func(missed []eventlog.Batch) (_ *eventlog.Batch, err error) {
		if others, err = s.replay(missed); err != nil {
			return nil, err
		}
		own = s.newEvaluation(&others.state, others.value)
		if !g.isolated && time.Since(start) < maxExtendWait {
			s.extend(g)
		}
		// The callers read missing values: waiting instances may occupy all connections of a pooler.
		if err := s.evaluate(ctx, own, g, 0); err != nil {
			return nil, err
		}
		batch = own.batch()
		return batch, nil
	})
	if batch != nil && len(batch.Records) > 0 {
		err = s.outcome(ctx, g, batch, start, err)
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

// maxExtendWait keeps a slow link from starting over: it has spent the wait on sending the group's values.
const maxExtendWait = time.Second

// extend adds the requests that have arrived while g waited, and spares them a whole round.
func (s *Store) extend(g *group) {
	if more, _ := s.queue.take(); len(more) > 0 { // commitLoop gets the error again
		g.requests = append(g.requests, more...)
		g.fence, g.trace = -1, newBatchTrace(g.requests)
	}
}
