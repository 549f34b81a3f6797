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
		if !g.isolated {
			s.extend(g)
		}
		// The callers read missing values: waiting instances may occupy all connections of a pooler.
		if err := s.evaluate(ctx, own, g, 0); err != nil {
			return nil, err
		}
		batch = own.batch()
		return batch, nil
	})
	appended := batch != nil && len(batch.Records) > 0
	if appended {
		err = s.outcome(ctx, g, batch, start, err)
	}
	if err != nil {
		return err
	}
	s.contention.hadTurn(len(others.records) > 0, start)
	return s.publishAfter(ctx, own, g.requests, func() error {
		err := s.publishReplayed(ctx, others)
		if err != nil && appended {
			return fmt.Errorf("%w: reading values: %w", eventlog.ErrUnknown, err)
		}
		return err
	})
}

// extend adds the requests that have arrived while g waited, and spares them a whole round.
func (s *Store) extend(g *group) {
	if more, _ := s.queue.take(); len(more) > 0 { // commitLoop gets the error again
		g.requests = append(g.requests, more...)
		g.fence, g.trace = -1, newBatchTrace(g.requests)
	}
}

// contention guesses whether a plain append would lose against another instance. A wrong guess
// costs a round trip or two. Its periods are multiples of the log's response time, so they
// suit any distance.
type contention struct {
	takingTurns bool      // the newest batches came from a turn
	until       time.Time // the end of the contention
	recent      time.Time // another instance's batch before this time follows closely on the last one
}

func (c *contention) high() bool { return time.Now().Before(c.until) }

// followed records that a read of the log, begun at start, has found batches.
func (c *contention) followed(batches int, start time.Time) {
	c.takingTurns = false
	dense := batches > 1 || start.Before(c.recent)
	if c.recent = soonAfter(start); dense {
		c.until = c.recent
	}
}

// hadTurn records whether the turn that was requested at start was needed.
func (c *contention) hadTurn(needed bool, start time.Time) {
	if *c = (contention{takingTurns: needed}); needed {
		c.until = soonAfter(start)
		c.recent = c.until
	}
}

func soonAfter(start time.Time) time.Time {
	return time.Now().Add(min(2*time.Since(start), time.Second))
}
