// Package logstate describes a shared log: its head, and what an instance has seen of it.
// The log and the choice of a host both compare these.
package logstate

import (
	"bytes"
	"errors"
	"fmt"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/bump"
)

// ReaderTerm is how long an instance counts as running after its last report.
const ReaderTerm = 15 * time.Second

// Counters are the data beside the records: the head, and what compaction has deleted.
type Counters struct {
	Position, Seq, Revision int64
	Batch                   []byte
	Epoch, Guard            int64
	Appended                int64 // bytes
	Floor, Deleted, Freed   int64
}

// Place is the place of a batch in the log.
type Place struct {
	Position eventlog.Position
	Seq      int64 // of its last record
	ID       eventlog.BatchID
	Revision int64 // the newest main revision, or 0 if the batch has none
}

// PlaceOf returns the place of a complete batch.
func PlaceOf(b *eventlog.Batch) Place {
	p := Place{Position: b.Position(), Seq: b.Records[len(b.Records)-1].Seq, ID: b.ID}
	for i := range b.Records {
		if r := &b.Records[i]; r.Kind == eventlog.KindPut || r.Kind == eventlog.KindDelete {
			p.Revision = max(p.Revision, r.Revision.Main)
		}
	}
	return p
}

// HeadID returns the id of p's batch in the form of the head row.
func (p *Place) HeadID() []byte {
	if p.Position == 0 {
		return []byte{}
	}
	return p.ID[:]
}

// Past is what a log has seen of the database. The epoch is a number in the database that
// changes whenever the log continues from a different history.
type Past struct {
	Seen     Place // the newest place that was seen
	Given    Place // the newest place whose records a caller received
	Revision int64 // the newest revision that was seen
	Epoch    int64 // 0 before Load
}

// Learn records a place of the log. given means that a caller received its records.
func (p *Past) Learn(at Place, given bool) {
	if at.Position > p.Seen.Position {
		p.Seen = at
	}
	p.Revision = max(p.Revision, at.Revision)
	if given && at.Position > p.Given.Position {
		p.Given = at
	}
}

// ErrEpoch means that the epoch has changed.
var ErrEpoch = errors.New("the data was restored, or an instance has raised the revision after a loss")

// Lost returns which data the database has lost, or nil. It compares p, as known before a
// question, with the head and the epoch in the answer.
func (p *Past) Lost(head Place, epoch int64) error {
	switch {
	case p.Epoch != 0 && epoch != p.Epoch:
		return ErrEpoch
	case head.Position < p.Seen.Position:
		return fmt.Errorf("the head is at position %d and was at %d", head.Position, p.Seen.Position)
	case head.Position == p.Seen.Position && head.ID != p.Seen.ID:
		return fmt.Errorf("position %d has another batch", head.Position)
	}
	return nil
}

// Other returns an error if the log has a different history than p. previous is the id of
// the batch at the place p.Given, or nil if that batch is deleted.
func (p *Past) Other(previous []byte, epoch int64) error {
	switch {
	case p.Epoch != 0 && epoch != p.Epoch:
		return ErrEpoch
	case p.Given.Position > 0 && len(previous) > 0 && !bytes.HasPrefix(previous, p.Given.ID[:]):
		return fmt.Errorf("position %d has another batch", p.Given.Position)
	}
	return nil
}

// Restart returns a batch with a compaction record that raises the revision above
// everything that p knows, so that clients list again. It returns nil if this is not
// needed: the log still has the history that p has seen, or another instance has already
// raised the revision. head and epoch are the current ones, and proven means that the
// history is known to differ. batches returns the ids of the batches at some positions,
// except those that compaction has deleted.
func (p *Past) Restart(
	head Place, epoch int64, proven bool, batches func(positions ...eventlog.Position) (map[eventlog.Position][]byte, error),
) (*eventlog.Batch, error) {
	if epoch != p.Epoch {
		if epoch > p.Epoch && head.Revision > p.Revision {
			return nil, nil // another instance has raised the revision
		}
	} else if !proven && head.Revision >= p.Revision && head.Position >= p.Seen.Position &&
		(head.Position > p.Seen.Position || head.ID == p.Seen.ID) {
		ids, err := batches(p.Seen.Position, p.Given.Position)
		if err != nil {
			return nil, err
		}
		other := false
		for _, known := range []Place{p.Seen, p.Given} {
			id := ids[known.Position]
			other = other || id != nil && !bytes.HasPrefix(id, known.ID[:])
		}
		if !other {
			return nil, nil
		}
	}
	return &eventlog.Batch{ID: eventlog.NewBatchID(), Base: head.Position, Records: []eventlog.Record{{
		Seq: head.Seq + 1, Position: head.Position + 1, Kind: eventlog.KindCompact,
		Revision: eventlog.Revision{Main: max(head.Revision, p.Revision) + bump.Failover},
	}}}, nil
}
