package raftlog

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/keelson-io/keelson/internal/cluster/ticket"
	"github.com/keelson-io/keelson/internal/eventlog"
)

// errLost: the batch was proposed, but the leader changed before it was
// committed, and the log went on without it.
var errLost = fmt.Errorf("%w: the leader changed, and the batch was not committed", ErrNotLeader)

// proposal is a batch on its way through raft.
type proposal struct {
	batch    *eventlog.Batch // nil once its author does not wait any more
	id       eventlog.BatchID
	position eventlog.Position
	seq      int64 // of its last record
	certain  bool  // it cannot be stale: see pipeline.go
	receipts []byte
	term     uint64        // of the leader that proposed it
	outcome  error         // set before done is closed
	done     chan struct{} // closed when the outcome is final
	applied  bool          // apply has begun with it
}

// proposals are those whose outcome is not known yet.
type proposals struct {
	one      chan struct{}                   // holds the token of the one Append
	onAppend func(commit func() error) error // for tests; nil otherwise
	gate     ticket.Gate                     // belongs to the loop

	mu   sync.Mutex
	open map[eventlog.BatchID]*proposal // mu
	last eventlog.BatchID               // mu; of the newest one
	term uint64                         // mu; of the newest entry that is applied
}

// base is what a batch follows.
type base struct {
	after *proposal // nil for the head
	term  uint64    // the result of quietTerm before the head was read
}

// quietTerm returns the term of the newest applied entry, or 0 if a proposal is open. If this node leads in that term, only its
// own proposals can move the head.
func (ps *proposals) quietTerm() uint64 {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if len(ps.open) > 0 {
		return 0
	}
	return ps.term
}

func (p *proposal) isDone() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

// add notes batch as proposed in term, unless the proposal that it follows may have been replaced.
func (ps *proposals) add(batch *eventlog.Batch, term uint64, on base) (*proposal, error) {
	p := &proposal{
		batch: batch, id: batch.ID, position: batch.Position(), seq: batch.Records[len(batch.Records)-1].Seq,
		certain: on.after != nil || on.term == term, receipts: batch.Receipts, term: term, done: make(chan struct{}),
	}
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if on.after != nil && (on.after.term != term || on.after.id != ps.last) {
		return nil, fmt.Errorf("%w: the batch does not follow the newest proposal of this term", eventlog.ErrStale)
	}
	ps.last = p.id
	if ps.open == nil {
		ps.open = make(map[eventlog.BatchID]*proposal)
	}
	ps.open[p.id] = p
	return p, nil
}

// withdraw makes the tickets up to t expire, and reports whether all batches with their receipts are committed. It
// belongs to the loop.
func (ps *proposals) withdraw(t ticket.Ticket) bool {
	ps.gate.Withdraw(t)
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for _, p := range ps.open {
		if ps.gate.Admit(p.term, p.receipts) != nil {
			return false
		}
	}
	return true
}

// begin returns this node's own batch id, to be applied without decoding it
// again, or nil.
func (ps *proposals) begin(id eventlog.BatchID) *eventlog.Batch {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	p := ps.open[id]
	if p == nil {
		return nil
	}
	p.applied = true
	return p.batch
}

// settle sets the outcome of batch id, if it is this node's.
func (ps *proposals) settle(id eventlog.BatchID, outcome error) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if p := ps.open[id]; p != nil {
		ps.end(p, outcome)
	}
}

// lost ends the proposals of earlier terms than term, of which an entry was just
// applied. No log has an entry of an earlier term after this one, and the entries
// before it were applied before.
func (ps *proposals) lost(term uint64) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	ps.term = term
	for _, p := range ps.open {
		if p.term < term {
			ps.end(p, errLost)
		}
	}
}

func (ps *proposals) end(p *proposal, outcome error) {
	delete(ps.open, p.id)
	p.outcome = outcome
	close(p.done)
}

// abandon says that p's author waits no more. It returns false if p is being
// applied, so that the author, whose batch is in use, has to wait.
func (ps *proposals) abandon(p *proposal) bool {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if p.applied {
		return false
	}
	p.batch = nil
	return true
}

// settled waits until the outcome of every batch that was proposed before the call is known.
func (ps *proposals) settled(ctx context.Context, ended <-chan struct{}) error {
	ps.mu.Lock()
	open := slices.Collect(maps.Values(ps.open))
	ps.mu.Unlock()
	for _, p := range open {
		select {
		case <-p.done:
		case <-ended:
			return nil // the caller says why
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// newToken returns a channel that holds one token.
func newToken() chan struct{} {
	c := make(chan struct{}, 1)
	c <- struct{}{}
	return c
}
