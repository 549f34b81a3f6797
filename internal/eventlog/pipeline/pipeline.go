// Package pipeline lets a store append a batch while earlier ones still await durability:
//
//	position      7            8        9        10
//	          … durable │ provisional, in order │ ← the next batch is evaluated here
//	            shown   │ Await(8), Await(9) …  │   Send(11)
//
// A batch is provisional from the moment at which it has its position until it is known to be durable. A crash of the database or
// a change of leader may drop it, which is no loss, because nobody has seen it.
//
// Invariant: a batch is stored only on the batches on which it was evaluated. So if one is dropped, all later ones are too.
package pipeline

import (
	"context"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// ErrDropped means that a provisional batch is not in the log, and never will be. It is an eventlog.ErrStale.
var ErrDropped = eventlog.Sentinel("the batch was dropped before it was durable", eventlog.ErrStale)

// Log is the way in which a store appends to an eventlog.Log. It has one user, who reads the tail only while no batch is provisional.
//
// If the log also has an eventlog.TurnFunc or a rebase.Func, those count as Send: their own batch and the missed ones are provisional.
type Log interface {
	// Send is eventlog.Log.Append, except that the batch is provisional when it returns nil. The batch may be based on the newest
	// provisional one. The caller must not change it afterwards. At most one Send is in flight.
	//
	// After an eventlog.ErrUnknown, Tail tells whether the batch is there. It is empty only if no provisional batch follows either.
	Send(ctx context.Context, batch *eventlog.Batch) error

	// Await waits for the oldest provisional batch, and may overlap with Send. When it returns
	//
	//	nil         the batch is durable
	//	ErrDropped  it is not in the log, and neither are those after it
	//	other       its fate is unknown; unless the error is final, a later call may tell
	Await(ctx context.Context, batch *eventlog.Batch) error

	// Ready reports whether the oldest provisional batch is known to be durable, so that Await returns at once. It may always say no.
	Ready() bool

	// Rewind forgets all provisional batches, so that the next Send is based on a durable one. It overlaps with no other call.
	Rewind()

	// Depth returns how many of the caller's own batches may be provisional at once.
	Depth() int
}

// Synchronous is the Log of an eventlog.Log whose batches are durable once they are appended.
type Synchronous struct{ Log eventlog.Log }

// Send implements Log.
func (s Synchronous) Send(ctx context.Context, batch *eventlog.Batch) error {
	return s.Log.Append(ctx, batch)
}

// Await implements Log.
func (Synchronous) Await(context.Context, *eventlog.Batch) error { return nil }

// Ready implements Log.
func (Synchronous) Ready() bool { return true }

// Rewind implements Log.
func (Synchronous) Rewind() {}

// Depth implements Log.
func (Synchronous) Depth() int { return 1 }
