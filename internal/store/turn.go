package store

import (
	"context"
	"errors"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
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
// batches, and publishes those only afterwards: they may not be durable before.
func (s *Store) attemptInTurn(ctx context.Context, g *group) error {
	var others *missed
	var own *evaluation
	var batch *eventlog.Batch
	var built time.Time
	start, sentAhead := time.Now(), g.bulky
	g.trace.begin("catch_up")
	err := s.opt.AppendInTurn(ctx, s.tip().position, func(batches []eventlog.Batch) (_ *eventlog.Batch, err error) {
		if others, own, err = s.replayMissed(batches); err != nil {
			return nil, err
		}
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
	provisional := true
	if batch != nil && len(batch.Records) > 0 {
		s.noteSent(built)
		provisional, err = s.outcome(ctx, g, batch, start, err)
	}
	if sentAhead && batch != nil && errors.Is(err, eventlog.ErrStale) {
		return errTooBulky
	}
	if err != nil {
		return err
	}
	s.contention.wrote(len(others.batches) > 0, start)
	if len(batch.Records) == 0 {
		return s.answer(ctx, own, g, func() error {
			s.launch(ctx, s.missedFlights(ctx, others, provisional)...)
			return nil
		})
	}
	s.launchAfter(ctx, others, s.newFlight(ctx, own, g), batch, start, provisional)
	return nil
}

// missed has the batches of other instances that precede one of this store. Each is published by itself, so that a reader who needs
// the first does not wait until the last is durable.
type missed struct {
	batches     []eventlog.Batch
	evaluations []*evaluation
}

// replayMissed applies batches to the tip, and begins the evaluation that follows them.
func (s *Store) replayMissed(batches []eventlog.Batch) (*missed, *evaluation, error) {
	m, st, cached := &missed{batches: batches}, s.tip(), s.tipValue
	for i := range batches {
		ev, err := s.replay(st, cached, batches[i:i+1])
		if err != nil {
			return nil, nil, err
		}
		m.evaluations, st, cached = append(m.evaluations, ev), &ev.state, ev.value
	}
	return m, s.newEvaluation(st, cached), nil
}

func (s *Store) missedFlights(ctx context.Context, m *missed, provisional bool) (flights []*flight) {
	for i, ev := range m.evaluations {
		f := s.newFlight(ctx, ev, nil)
		if provisional {
			f.batch = &m.batches[i]
		}
		flights = append(flights, f)
		s.contention.foreign = time.Now()
	}
	return flights
}

// launchAfter launches the batches of other instances, and then own, whose batch was stored after them.
func (s *Store) launchAfter(ctx context.Context, others *missed, own *flight, batch *eventlog.Batch, sent time.Time, provisional bool) {
	if own.sent = sent; provisional {
		own.batch = batch
	}
	own.group.waited = s.launch(ctx, append(s.missedFlights(ctx, others, provisional), own)...)
}

// extend adds the requests that have arrived while g waited, and spares them a whole round.
func (s *Store) extend(g *group) {
	if more := s.queue.take(); len(more) > 0 {
		g.requests = append(g.requests, more...)
		g.fence, g.trace = -1, newBatchTrace(g.requests)
	}
}
