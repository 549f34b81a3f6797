package store

import (
	"context"
	"errors"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/rebase"
)

// mode is a way to append a batch. When the log is ahead of the state, a batch moves on like this:
//
//	rebased ──▶ inTurn ──catch up──▶ plain
//	              ▲                    │
//	              └────────────────────┘
//
// On a log without turns, it stays plain and catches up.
type mode int

const (
	plain   mode = iota // it is stored if nobody else has written
	rebased             // it is stored if others have written only other keys
	inTurn              // it is evaluated and stored while the others wait
)

// firstMode guesses the fastest mode for g.
func (s *Store) firstMode(g *group) mode {
	switch {
	case s.rebases() && len(g.requests) <= rebase.MaxRecords:
		return rebased
	case s.opt.AppendInTurn != nil && s.contention.queues():
		return inTurn
	}
	return plain
}

func (s *Store) attempt(ctx context.Context, g *group, m mode) error {
	switch m {
	case rebased:
		return s.attemptRebased(ctx, g)
	case inTurn:
		return s.attemptInTurn(ctx, g)
	default:
		return s.attemptPlain(ctx, g)
	}
}

// step is what the committer does after a setback.
type step int

const (
	fail    step = iota // tell the requests
	halve               // commit each half by itself, so that only the requests that cause the error fail
	repeat              // attempt it again
	catchUp             // read the log, and then attempt it again
)

// setback is an attempt that has failed.
type setback struct {
	mode       mode
	err        error
	requests   int
	lost       int  // how many attempts a write fault has kept out of the log
	diskFilled bool // the disk has filled since the batch was evaluated
	competes   bool // the log has turns, and the batch needs more than to reach its fence
}

// next returns the step after b, and the mode of the next attempt.
func (b setback) next() (step, mode) {
	switch {
	case isFinal(b.err) || errors.Is(b.err, eventlog.ErrUnknown):
		return fail, plain
	case errors.Is(b.err, eventlog.ErrFull) && b.diskFilled:
		return repeat, plain // requests that free space may succeed without the others
	case b.requests > 1 && (b.lost > 1 || errors.Is(b.err, eventlog.ErrRejected) || errors.Is(b.err, errTooBulky)):
		return halve, plain
	case !isBehind(b.err):
		return fail, plain
	case b.competes && b.mode != inTurn:
		return repeat, inTurn
	}
	return catchUp, plain
}
