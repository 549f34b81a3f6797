package sqllog

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/rebase"
	"github.com/keelson-io/keelson/internal/storage/sqllog/logstate"
	"github.com/keelson-io/keelson/internal/storage/sqllog/pace"
)

// Rebase lets an Append follow the batches of other instances.
type Rebase struct {
	rebase.Terms
	*rebase.Headers
	Past logstate.Past // the database must have lost none of it

	Missed []eventlog.Row // set by Conn.Append
}

// errNotRebased leaves everything unusual to a turn, or to Tail and Append.
var errNotRebased = fmt.Errorf("%w: the batch cannot be rebased", eventlog.ErrStale)

// SendRebased is a rebase.Func, for drivers whose Conn.Append supports Append.Rebase.
func (p Pipeline) SendRebased(ctx context.Context, batch *eventlog.Batch, terms rebase.Terms) (stored []eventlog.Batch, err error) {
	l := p.log
	err = l.write(ctx, func(ctx context.Context) error {
		past := l.tip()
		a, err := l.prepareAt(batch, past.Given)
		if err != nil {
			return err
		}
		if l.exceedsBudget(a, nil) {
			l.keepForStaging(a)
			return errNotRebased
		}
		terms.Headroom = min(terms.Headroom, int64(l.pace.Now().Down))
		a.Rebase = &Rebase{Terms: terms, Headers: rebase.NewHeaders(batch, a.Rows), Past: past}
		if a.Rebase.Headers == nil {
			return errNotRebased
		}
		l.pace.Rest(ctx)
		a.Hold, a.Pipelined = &pace.Hold{Began: time.Now(), Sent: a.Bytes}, true
		total, err := l.send(ctx, a)
		l.noteHold(a.Hold, err)
		if err != nil {
			l.keepForStaging(a)
		}
		if errors.Is(err, ErrRefused) || errors.Is(err, eventlog.ErrRejected) {
			return errNotRebased
		}
		if err == nil {
			stored, err = l.concludeRebase(batch, a, total)
		}
		return err
	})
	return stored, err
}

// concludeRebase records that a, which encodes batch, is in the log.
func (l *Log) concludeRebase(batch *eventlog.Batch, a *Append, total int64) ([]eventlog.Batch, error) {
	rows := a.Rebase.Missed
	missed := eventlog.Batcher{Limit: math.MaxInt, Position: a.Base.Position, Next: a.Base.Seq + 1}
	for i := range rows {
		if _, err := missed.Add(&rows[i]); err != nil {
			return nil, Unknown(err) // the lookup reports the damage
		}
	}
	moved := rebase.Move(batch, len(missed.Batches), len(rows))
	a.Place, a.Missed = logstate.PlaceOf(&moved), missed.Batches
	l.presence.confirm()
	l.appended(a, total)
	if len(rows) > 0 {
		l.Rebased.Add(1)
	}
	return append(missed.Batches, moved), nil
}
