// Package rebase lets a shared database append a batch after batches that its server has not read
// yet, in one round trip. That is correct if those batches cannot have changed the evaluation:
//
//	evaluated on    stored meanwhile    stored now
//	… position 7    8: put a, put b     9: put c, two seqs and revisions later than evaluated
//
// The store states what its evaluation depends on (Terms), and the database checks that under
// the head's lock. The stored rows are exactly those that a turn would have written.
//
// Each request must involve a single key. Afterwards the store applies the missed batches, evaluates its
// requests again, and verifies that it gets the stored records.
package rebase

import (
	"context"
	"slices"

	"github.com/keelson-io/keelson/internal/eventlog"
)

const (
	// MaxRecords limits a batch, because its Headers grow with the square of its length.
	MaxRecords = 64
	// MaxPositions is how many positions after its base a batch can end up.
	MaxPositions = 32
	// MaxBytes limits the missed records, which are sent while other servers wait.
	MaxBytes = 4 << 20
	// Overhead is the cost of a record without its key and value, as quotas count it.
	Overhead = 256
)

// Terms are the conditions for the records that a batch has missed. They must also be puts and
// deletes, with one revision each and no later time than the batch. So a batch never passes a
// change of leases, rights or alarms, or a compaction.
type Terms struct {
	Keys     [][]byte // none of them may have changed
	Headroom int64    // the records must cost less than this
}

// Func appends batch at the head if terms hold. Its records must be puts and deletes of different
// keys, with consecutive revisions. Func returns the missed batches and then batch as it was stored.
// They are provisional if the log has a pipeline.Log, and otherwise durable.
//
// The call counts as an eventlog.Log.Append, and returns its errors. After ErrUnknown, the batch may
// be up to MaxPositions after its base.
type Func func(ctx context.Context, batch *eventlog.Batch, terms Terms) ([]eventlog.Batch, error)

// Move returns b as it is stored after this many missed batches and records.
func Move(b *eventlog.Batch, batches, records int) eventlog.Batch {
	moved := eventlog.Batch{ID: b.ID, Base: b.Base + eventlog.Position(batches), Records: slices.Clone(b.Records)}
	for i := range moved.Records {
		r := &moved.Records[i]
		if creates(r) {
			r.CreateRevision += int64(records)
		}
		r.Position = moved.Position()
		r.Seq += int64(records)
		r.Revision.Main += int64(records)
	}
	return moved
}

func creates(r *eventlog.Record) bool { return r.CreateRevision == r.Revision.Main }
