package raftlog

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// applied is the state that the applied entries have led to.
//
// Invariant: while nobody holds mu, conf, term, marks, the members and the head of
// behind all belong to the same entry, index.
type applied struct {
	mu    sync.Mutex        // held while an entry is applied
	index *progress         // of the newest one; anybody may read it
	conf  *raftpb.ConfState // mu; as of the newest one
	term  uint64            // mu; of that
	marks marks             // mu
	kept  kept              // mu
}

// mark is a place in the Raft log from which it may be read after a restart,
// once the database has position.
type mark struct {
	index, term uint64
	position    eventlog.Position
	conf        *raftpb.ConfState
	members     Members
}

// marks says when it is time for one.
type marks struct {
	every          uint64 // so many entries, at most
	entries, bytes uint64 // since the newest of due
	due            []mark // in order; the database may not be so far yet
	kept           int    // how many were made since memory was given back
}

// maxKept is the number of marks whose entries memory keeps while a node receives a
// snapshot: 512 MiB. Without these entries the node would need another snapshot.
const maxKept = 32

// markBytes bounds how much of the Raft log a restart reads, beside what the database
// has not made durable. Memory holds twice as much for a follower that is far behind.
const markBytes = 16 << 20

// Memory keeps the newest entries of the Raft log although every follower has them: if
// another node becomes the leader, it needs them for a node that is a little behind.
// Every node keeps them, and the collector's headroom is as much again. (etcd keeps
// 5000 entries, of a write each.)
const (
	keptBytes = 4 << 20
	keptStep  = 1 << 20
	entrySize = 256 // of an entry beside its data, about
)

// kept has the places in the Raft log before which memory can drop entries.
type kept struct {
	bytes uint64 // since the newest of steps
	steps []mark // keptStep apart; relieve uses them
}

// applyEntries applies committed entries, in order.
func (l *Log) applyEntries(ctx context.Context, entries []*raftpb.Entry) error {
	for _, e := range entries {
		if err := errors.Join(l.behind.Room(ctx), ctx.Err()); err != nil {
			return err
		}
		if isChange(e) {
			if err := l.node.disk.awaitDurableCommit(ctx, e); err != nil {
				return err
			}
			if err := l.leave(e); err != nil {
				return err
			}
		}
		if err := l.applyEntry(ctx, e); err != nil {
			return fmt.Errorf("apply entry %d of the Raft log: %w", e.GetIndex(), err)
		}
	}
	return nil
}

func (l *Log) applyEntry(ctx context.Context, e *raftpb.Entry) (err error) {
	l.applied.mu.Lock()
	defer l.applied.mu.Unlock()
	switch {
	case isChange(e):
		err = l.applyChange(ctx, e)
	case e.GetType() != raftpb.EntryNormal:
		err = fmt.Errorf("this keelson does not know entries of type %v: use a newer keelson", e.GetType())
	case len(e.Data) > 0: // a new leader's first entry is empty
		err = l.applyBatch(e)
	}
	if err != nil {
		return err
	}
	first := e.GetTerm() != l.applied.term // of its leader: it is empty
	l.applied.term = e.GetTerm()
	l.proposals.lost(e.GetTerm())
	l.tickets.Applied(e.GetIndex(), e.GetTerm())
	l.members.changes.dropped(e, first)
	l.applied.index.advance(e.GetIndex())
	l.noteKept(e)
	return l.noteMark(e)
}

// noteKept gives back the memory of entries when enough newer ones are there.
func (l *Log) noteKept(e *raftpb.Entry) {
	k := &l.applied.kept
	if k.bytes += entryBytes(e) + entrySize; k.bytes < keptStep {
		return
	}
	k.bytes = 0
	k.steps = append(k.steps, l.markAt(e))
	if len(l.Members().Members) == 1 && !l.snapshots.needEntries() { // a node that joins starts from a snapshot
		l.node.forgetKnown(e.GetIndex())
	}
	if len(k.steps) > keptBytes/keptStep {
		if !l.snapshots.needEntries() {
			l.node.forgetKnown(k.steps[0].index)
		}
		k.steps = k.steps[1:]
	}
}

// applyBatch applies one batch, and so makes its outcome final.
func (l *Log) applyBatch(e *raftpb.Entry) error {
	data, err := eventlog.UnpackBatch(e.Data)
	if err != nil {
		return err
	}
	id, err := eventlog.PeekBatchID(data)
	if err != nil {
		return err
	}
	batch := l.proposals.begin(id)
	own := batch != nil // its author goes on with it
	if !own {
		if batch, err = eventlog.DecodeBatch(data); err != nil {
			return err
		}
	}
	stale, err := l.behind.Add(data, batch, own)
	if err != nil {
		return err
	}
	l.proposals.settle(id, stale)
	if stale == nil {
		receipts, listed := receiptsOf(e)
		l.tickets.Deliver(e.GetTerm(), receipts, listed)
	}
	return nil
}

// markAt returns the mark after e, which was applied last.
func (l *Log) markAt(e *raftpb.Entry) mark {
	return mark{index: e.GetIndex(), term: e.GetTerm(), position: l.behind.Head(), conf: l.applied.conf, members: l.Members()}
}

// noteMark makes a mark when one is due and the database is durable up to it.
func (l *Log) noteMark(e *raftpb.Entry) error {
	m := &l.applied.marks
	m.entries++
	m.bytes += entryBytes(e)
	if m.entries >= m.every || m.bytes >= markBytes {
		m.due = append(m.due, l.markAt(e))
		m.entries, m.bytes = 0, 0
	}
	return l.makeMark()
}

// makeMark makes the newest mark that is due and durable. The caller holds applied.mu.
func (l *Log) makeMark() error {
	m := &l.applied.marks
	for len(m.due) > 1 && l.local.Stats().Checkpointed >= m.due[1].position { // each mark costs several syncs
		m.due = m.due[1:]
		m.kept++
	}
	if len(m.due) > 0 && l.local.Stats().Checkpointed >= m.due[0].position {
		before := l.node.disk.marked
		done, err := l.node.disk.mark(m.due[0])
		if err != nil {
			return fmt.Errorf("%w: mark entry %d in the Raft log: %w", eventlog.ErrFailed, m.due[0].index, err)
		}
		if !done {
			return nil
		}
		m.due = m.due[1:]
		if m.kept++; m.kept > maxKept || !l.snapshots.needEntries() {
			m.kept = 0
			l.node.forget(before)
		}
	}
	return nil
}

// progress is a number that does not fall, and whose setting can be waited for.
type progress struct {
	mu   sync.Mutex
	at   uint64        // mu
	next chan struct{} // mu; closed when at is set
}

// newProgress returns one that is at at.
func newProgress(at uint64) *progress { return &progress{at: at, next: make(chan struct{})} }

// advance sets the number, which is not smaller than before.
func (p *progress) advance(to uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.at = to
	close(p.next)
	p.next = make(chan struct{})
}

// now returns the number, and what is closed when it is set again.
func (p *progress) now() (uint64, <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.at, p.next
}
