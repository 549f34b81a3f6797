package sqllog

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/sqllog/logstate"
	"github.com/keelson-io/keelson/internal/storage/sqllog/pace"
)

const (
	// TurnSilence is how long a frozen instance keeps its turn. An instance whose last turn
	// was cut short may just be slow, so its next one gets MaxSilence.
	TurnSilence = time.Second
	// MaxSilence keeps the pause of the other instances below 3 s.
	MaxSilence = 2 * time.Second
	// largeSilence is for a large request that did not get through in time. It cannot be split or staged.
	largeSilence = 10 * time.Second

	// maxTurnLag is how many batches an instance may be behind if they take several pages. It
	// catches up further before it makes others wait.
	maxTurnLag = 32
)

// errNoTurn leaves everything unusual to Tail and Append. They can explain and handle it, which
// takes more connections or the head's lock.
var errNoTurn = fmt.Errorf("%w: the turn was given up", eventlog.ErrStale)

// noteHold records a hold that has ended with err.
func (l *Log) noteHold(h *pace.Hold, err error) {
	l.pace.Held(h, err != nil && !IsFinal(err, eventlog.ErrRejected) || errors.Is(err, eventlog.ErrUnknown))
}

// turn is one call of AppendInTurn.
type turn struct {
	after     eventlog.Position
	build     func([]eventlog.Batch) (*eventlog.Batch, error)
	pipelined bool

	hold   *pace.Hold
	staged map[string]int // the result of stage

	past        logstate.Past // when the turn began
	missed      []eventlog.Batch
	head        logstate.Place
	guard       int64 // another instance may have raised it while this one queued
	provisional bool

	built   bool
	encoded *Append // nil if there was nothing to send
	sent    bool
	total   int64 // the result of Conn.Append
}

// AppendInTurn is an eventlog.TurnFunc.
func (l *Log) AppendInTurn(ctx context.Context, after eventlog.Position, build func([]eventlog.Batch) (*eventlog.Batch, error)) error {
	return l.takeTurn(ctx, &turn{after: after, build: build})
}

func (l *Log) takeTurn(ctx context.Context, t *turn) error {
	return l.write(ctx, func(ctx context.Context) error {
		var result error
		timeout := l.Timeout
		if l.unsent.Load() != nil { // the upload gets as long as a plain append
			timeout += l.Timeout
		}
		l.pace.Rest(ctx)
		err := l.Retry(ctx, timeout, func(waiting context.Context) error {
			result = l.Pool.With(waiting, func(c Conn) error { return l.runTurn(ctx, waiting, c, t) })
			if t.built {
				return nil
			}
			return result
		})
		if t.encoded != nil && result != nil {
			l.keepForStaging(t.encoded)
		}
		switch {
		case t.sent:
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
	err := l.prepareTurn(waiting, c, t)
	t.hold.Began = time.Now()
	if err == nil {
		err = l.holdTurn(ctx, waiting, c, t)
	}
	if err != nil || !t.sent {
		bounded, cancel := context.WithTimeout(ctx, PingTimeout)
		c.AbortTurn(bounded, t.hold)
		cancel()
	}
	l.noteHold(t.hold, err)
	if err != nil || t.sent {
		return err
	}
	// Only the primary can answer a fence.
	if h, err := c.Head(waiting); err != nil || h.Guard&Retired != 0 {
		return errNoTurn
	}
	return nil
}

// prepareTurn makes the transfers that would take too long under the lock. On a healthy link there are none.
func (l *Log) prepareTurn(ctx context.Context, c Conn, t *turn) (err error) {
	t.hold, t.past = &pace.Hold{Silence: TurnSilence}, l.tip()
	t.missed, t.head = nil, t.past.Seen
	wasCut := l.pace.Now().WasCut // if a download was the cause, this one measures it
	if wasCut {
		t.hold.Silence = MaxSilence
	}
	t.staged, err = l.stage(ctx, c, t.hold)
	if err != nil || t.staged == nil && !wasCut {
		return err
	}
	r := reading{durable: l.Durable().Position}
	_, err = l.readMore(ctx, t, func(ctx context.Context, tail *Tail) (*Page, error) {
		p, provisional, err := l.readUnlocked(ctx, c, tail)
		r.add(p, provisional)
		return p, err
	})
	if r.pages > 1 { // a pooler may hide a crash between them
		t.missed, t.head = r.durablePart(t.missed), t.past.Seen
		if len(t.missed) > 0 {
			t.head = logstate.PlaceOf(&t.missed[len(t.missed)-1])
		}
	}
	return err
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
	t.encoded, a.Hold, a.Guard = a, t.hold, max(a.Guard, t.guard)
	a.Pipelined, a.Missed = t.pipelined, t.missed
	if l.exceedsBudget(a, t.staged) {
		return errNoTurn
	}
	t.sent = true
	a.useStaged(t.staged)
	return l.grace.Call(ctx, l.appendTimeout(a), func(ctx context.Context, timeout time.Duration) (err error) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		t.total, err = l.sendOn(ctx, c, a)
		return err
	})
}

// readMissed begins the turn, and reads up to the head.
func (l *Log) readMissed(ctx context.Context, c Conn, t *turn) error {
	var first *Page
	var locked time.Time
	limit := l.pace.Now().Down
	read := func(ctx context.Context, tail *Tail) (p *Page, err error) {
		q := PageQuery{Tail: tail, bytes: limit - pace.Budget(t.hold.Received), strict: limit < eventlog.ReadBytes}
		switch {
		case first == nil:
			p, t.provisional, err = c.BeginTurn(ctx, t.hold, q)
			first, locked = p, time.Now()
		case first.Head-t.after > maxTurnLag, q.bytes < pace.MinBudget, time.Since(locked) > TurnSilence:
			return nil, errNoTurn
		default:
			p, _, err = c.Tail(ctx, q)
		}
		if err != nil {
			return nil, err
		}
		t.hold.Received += rowBytes(p.Rows)
		if q.strict && len(p.Rows) == 0 && tail.After < p.Head {
			return nil, errNoTurn
		}
		return p, nil
	}
	for more := true; more; more = more && t.head.Position < first.Head {
		var err error
		if more, err = l.readMore(ctx, t, read); err != nil {
			return err
		}
	}
	if t.head.Position != first.Head || t.past.Lost(t.head, first.Epoch) != nil || first.Guard&Retired != 0 {
		return errNoTurn
	}
	t.guard = first.Guard
	return nil
}

type pageFunc = func(context.Context, *Tail) (*Page, error)

// readMore adds the next batches to t.missed, and reports whether there were any.
func (l *Log) readMore(ctx context.Context, t *turn, read pageFunc) (bool, error) {
	tail := &Tail{After: t.after, Limit: math.MaxInt, Past: t.past}
	if len(t.missed) > 0 {
		tail.After, tail.Past.Given = t.head.Position, t.head
	}
	batches, err := tail.Read(ctx, func(ctx context.Context, tail *Tail) (*Page, error) {
		p, err := read(ctx, tail)
		if err == nil && !l.continues(tail, p) {
			err = errNoTurn
		}
		return p, err
	})
	if errors.As(err, new(*LostError)) {
		return false, errNoTurn
	}
	if err != nil || len(batches) == 0 {
		return false, err
	}
	t.missed, t.head = append(t.missed, batches...), logstate.PlaceOf(&batches[len(batches)-1])
	return true, nil
}

// concludeAppend returns the result of a turn whose append has returned err.
func (l *Log) concludeAppend(ctx context.Context, t *turn, err error) error {
	switch {
	case err == nil:
		l.appended(t.encoded, t.total)
		return nil
	case errors.Is(err, eventlog.ErrRejected):
		return l.Errors.Wrap(err)
	}
	if class := l.Errors.Class(err); !class.Final && !class.NotDone {
		l.doubt()
		l.Hosts.Recheck()
		return Unknown(err)
	}
	t.encoded.Hold, t.encoded.Staged = nil, nil
	return l.compareAndAppend(ctx, t.encoded)
}

// concludeFence ends a turn without a commit, which would have made the missed batches durable.
func (l *Log) concludeFence(ctx context.Context, t *turn) error {
	if len(t.missed) == 0 {
		return nil
	}
	if t.pipelined {
		l.provisional.add(t.missed, nil)
		if !t.provisional {
			l.LearnDurable(t.head)
		}
		return nil
	}
	if t.provisional && l.Durable().ID != t.head.ID {
		if err := l.proveDurable(ctx, t.head); err != nil {
			return err
		}
	}
	l.delivered(t.head)
	return nil
}
