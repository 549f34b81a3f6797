package sqllog

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/keelson-io/keelson/internal/storage/heartbeat"
	"github.com/keelson-io/keelson/pkg/drivers/sharedlog"
	"github.com/keelson-io/keelson/pkg/eventlog"
)

const (
	// TurnSilence is how long a frozen instance keeps its turn. An instance whose last turn
	// was cut short may just be slow, so its next one gets heartbeat.Limit.
	TurnSilence = time.Second

	// maxTurnLag is how many batches an instance may be behind if they take several pages. It
	// catches up further before it makes others wait.
	maxTurnLag = 32
)

// errNoTurn leaves everything unusual to Tail and Append. They can explain and handle it, which
// takes more connections or the head's lock.
var errNoTurn = fmt.Errorf("%w: the turn was given up", eventlog.ErrStale)

// turn is one call of AppendInTurn.
type turn struct {
	after eventlog.Position
	build func([]eventlog.Batch) (*eventlog.Batch, error)

	missed      []eventlog.Batch
	head        sharedlog.Place
	provisional bool

	built bool
	sent  *Append // nil if there was nothing to send
	total int64   // the result of Conn.Append
}

// AppendInTurn is an eventlog.TurnFunc.
func (l *Log) AppendInTurn(ctx context.Context, after eventlog.Position, build func([]eventlog.Batch) (*eventlog.Batch, error)) error {
	t := &turn{after: after, build: build}
	return l.write(ctx, func(ctx context.Context) error {
		var result error
		err := l.Retry(ctx, l.Timeout, func(waiting context.Context) error {
			result = l.Pool.With(waiting, func(c Conn) error { return l.runTurn(ctx, waiting, c, t) })
			if t.built {
				return nil
			}
			return result
		})
		switch {
		case t.sent != nil:
			return l.concludeAppend(ctx, t, result)
		case t.built && result == nil:
			return l.concludeFence(ctx, t)
		case t.built:
			return result
		case errors.Is(err, l.ErrUnavailable):
			return err
		case !IsFinal(err):
			l.Monitor.Warn(l.Logger, "cannot queue for a turn to write, so a busy instance may starve this one: "+err.Error())
		}
		return errNoTurn
	})
}

// runTurn makes the round trips of t. waiting limits all but the append.
func (l *Log) runTurn(ctx, waiting context.Context, c Conn, t *turn) error {
	if err := l.checkEmptiedOnce(waiting, c); err != nil {
		return err
	}
	err := l.holdTurn(ctx, waiting, c, t)
	l.slowTurn.Store(err != nil && !IsFinal(err, eventlog.ErrRejected))
	if err == nil && t.sent != nil {
		return nil
	}
	bounded, cancel := context.WithTimeout(ctx, PingTimeout)
	defer cancel()
	if c.AbortTurn(bounded); err != nil {
		return err
	}
	// Only the primary can answer a fence.
	if h, err := c.Head(waiting); err != nil || h.Guard&Retired != 0 {
		return errNoTurn
	}
	return nil
}

// holdTurn is the part of t during which other instances wait.
func (l *Log) holdTurn(ctx, waiting context.Context, c Conn, t *turn) error {
	if err := l.readMissed(waiting, c, t); err != nil {
		return err
	}
	t.built = true
	batch, err := t.build(t.missed)
	if err != nil || len(batch.Records) == 0 {
		return err
	}
	a, err := l.prepareAt(batch, t.head)
	if err != nil {
		return err
	}
	a.InTurn, t.sent = true, a
	sending, cancel := context.WithTimeout(ctx, l.appendTimeout(a))
	defer cancel()
	t.total, err = l.sendOn(sending, c, a)
	return err
}

// readMissed begins the turn, and reads up to the head.
func (l *Log) readMissed(ctx context.Context, c Conn, t *turn) error {
	past, silence := l.Seen(), TurnSilence
	if l.slowTurn.Load() {
		silence = heartbeat.Limit()
	}
	var first *sharedlog.Page
	read := func(ctx context.Context, tail *sharedlog.Tail) (p *sharedlog.Page, err error) {
		if first == nil {
			first, t.provisional, err = c.BeginTurn(ctx, tail, silence)
			if err == nil && !l.continues(tail, first) {
				err = errNoTurn
			}
			return first, err
		}
		if first.Head-t.after > maxTurnLag {
			return nil, errNoTurn
		}
		p, _, err = c.Tail(ctx, tail)
		return p, err
	}
	t.missed, t.head = nil, past.Seen
	for after := t.after; first == nil || after < first.Head; after = t.head.Position {
		batches, err := (&sharedlog.Tail{After: after, Limit: math.MaxInt, Past: past}).Read(ctx, read)
		if errors.As(err, new(*sharedlog.LostError)) {
			return errNoTurn
		}
		if err != nil {
			return err
		}
		if len(batches) == 0 {
			break
		}
		t.missed, t.head = append(t.missed, batches...), sharedlog.PlaceOf(&batches[len(batches)-1])
	}
	if t.head.Position != first.Head || past.Lost(t.head, first.Epoch) != nil {
		return errNoTurn
	}
	return nil
}

// concludeAppend returns the result of a turn whose append has returned err.
func (l *Log) concludeAppend(ctx context.Context, t *turn, err error) error {
	switch {
	case err == nil:
		l.delivered(t.head) // for its revision
		l.appended(t.sent, t.total)
		return nil
	case errors.Is(err, eventlog.ErrRejected):
		return l.Errors.Wrap(err)
	}
	if class := l.Errors.Class(err); !class.Final && !class.NotDone {
		l.doubt()
		l.Hosts.Recheck()
		return Unknown(err)
	}
	t.sent.InTurn = false
	return l.compareAndAppend(ctx, t.sent)
}

// concludeFence ends a turn without a commit, which would have made the missed batches durable.
func (l *Log) concludeFence(ctx context.Context, t *turn) error {
	if len(t.missed) == 0 {
		return nil
	}
	if t.provisional {
		if err := l.Commits.AwaitDurable(ctx, t.head); err != nil {
			return err
		}
	}
	l.delivered(t.head)
	return nil
}
