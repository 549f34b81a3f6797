package sqllog

import (
	"context"
	"errors"
	"fmt"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/sqllog/logstate"
)

// TailRows is the largest number of rows on a page of a Tail.
const TailRows = 1000

// Page has some rows of the log, and the state of the log when they were read.
type Page struct {
	Head     eventlog.Position
	Newest   int64 // seq
	Epoch    int64
	Guard    int64
	Floor    int64  // records up to this seq may be deleted
	Previous []byte // the id column of the batch at position After; nil if it is deleted
	Rows     []eventlog.Row

	Durable eventlog.Position // the database records that the batches up to here are durable; 0 if it records nothing
}

// Tail is one call of Tail: it builds batches from pages of rows.
type Tail struct {
	After eventlog.Position
	Limit int           // number of records
	Past  logstate.Past // when the call began

	Next int64 // first seq of the next page; 0: the first record after position After

	complete bool
}

// LostError says how Tail has noticed that the database has lost batches.
type LostError struct{ Cause error }

func (e *LostError) Error() string { return e.Cause.Error() }

// Rows returns the largest number of rows for the next page.
func (t *Tail) Rows() int {
	if t.Next > 0 {
		return TailRows
	}
	// One more row shows whether the last batch is complete.
	return min(max(t.Limit, 1), TailRows) + 1
}

// Read reads pages until the batches are complete. The error may be a LostError.
func (t *Tail) Read(ctx context.Context, page func(context.Context, *Tail) (*Page, error)) ([]eventlog.Batch, error) {
	b := eventlog.Batcher{Limit: t.Limit, Position: t.After}
	for !t.complete {
		p, err := page(ctx, t)
		if err != nil {
			return nil, err
		}
		b.Floor = p.Floor
		if err := t.check(p, &b); err != nil {
			return nil, err
		}
		for i := 0; i < len(p.Rows) && !t.complete; i++ {
			taken, err := b.Add(&p.Rows[i])
			if err != nil {
				return nil, err
			}
			t.complete = !taken || p.Rows[i].Seq == p.Newest
		}
		t.Next = b.Next
	}
	return b.Batches, nil
}

// check compares the state of the log in p with what is expected.
func (t *Tail) check(p *Page, b *eventlog.Batcher) error {
	previous := p.Previous
	if t.After != t.Past.Given.Position {
		previous = nil
	}
	if cause := t.Past.Other(previous, p.Epoch); cause != nil {
		return &LostError{cause}
	}
	switch {
	case t.Next == 0 && t.After >= p.Head:
		t.complete = true
	case len(p.Rows) == 0 && p.Floor > 0 && t.Next <= p.Floor:
		return b.Compacted()
	case len(p.Rows) == 0:
		return fmt.Errorf("%w: nothing follows position %d although the head is at %d", eventlog.ErrCorrupt, b.Position, p.Head)
	}
	return nil
}

// ErrGap means that a requested record is missing.
var ErrGap = errors.New("a record is missing")

// Missing explains why record seq was not found, using the state of the log. found means
// that a second look has found it.
func Missing(seq, floor, newest int64, found bool) error {
	if found {
		return fmt.Errorf("%w: record %d was not there", eventlog.ErrCompacted, seq)
	}
	return eventlog.Missing(seq, floor, newest)
}
