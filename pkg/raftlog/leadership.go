package raftlog

import (
	"context"
	"fmt"
	"slices"
	"sort"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"
)

// Status is a node's view of its cluster.
type Status struct {
	ID        uint64 // the node
	Leader    uint64 // 0 if it knows of none
	Leads     bool   // it is the leader
	Term      uint64
	Committed uint64 // index of the newest entry that it knows to be committed
	Applied   uint64 // of the newest one that is applied
	Leaders   uint64 // how many changes of the leader the node has seen
}

// Status returns what the node knows of its cluster.
func (l *Log) Status() Status {
	s := *l.node.status.Load()
	s.Applied, _ = l.applied.index.now() // before the other: it is not larger
	s.Committed = l.node.committed.Load()
	return s
}

// Leadership returns the status, and what is closed when the leader or the
// term may have changed since.
func (l *Log) Leadership() (Status, <-chan struct{}) {
	_, changed := l.node.changes.now()
	return l.Status(), changed
}

// TermBefore returns the last term before term that has entries in the Raft log, or 0 if the entries in memory do not
// show it. The node must have applied an entry of term, or of a later one.
func (l *Log) TermBefore(term uint64) uint64 {
	mem := l.node.disk.mem
	applied, _ := l.applied.index.now()
	first, _ := mem.FirstIndex() // it cannot fail
	last, _ := mem.LastIndex()
	if applied < first {
		return 0
	}
	// An entry that is discarded meanwhile has the term 0.
	termAt := func(i int) uint64 {
		t, _ := mem.Term(first - 1 + uint64(i))
		return t
	}
	count := int(min(applied, last) + 2 - first)
	later := sort.Search(count, func(i int) bool { return termAt(i) >= term })
	if later == 0 || later == count {
		return 0
	}
	return termAt(later - 1)
}

// MoveLeader hands the leadership to node id. It returns when that node leads, or when
// this node no longer does.
func (l *Log) MoveLeader(ctx context.Context, id uint64) error {
	if err := l.check(); err != nil {
		return err
	}
	if l.node.isWitness(id) {
		return ErrMemberNotFound
	}
	asked := make(chan error, 1)
	l.node.inputs.put(func(raw *raft.RawNode) {
		if raw.BasicStatus().RaftState != raft.StateLeader {
			asked <- ErrNotLeader
			return
		}
		raw.TransferLeader(id)
		asked <- nil
	})
	again := time.NewTicker(l.node.tick)
	defer again.Stop()
	for {
		s, changed := l.Leadership()
		switch {
		case s.Leader == id:
			return nil
		case !s.Leads && s.Leader != 0:
			return fmt.Errorf("%w: another node has become the leader", ErrNotLeader)
		}
		select {
		case err := <-asked:
			if err != nil {
				return err
			}
		case <-changed:
		case <-again.C:
			l.node.inputs.put(func(raw *raft.RawNode) { transferAgain(raw, id) })
		case <-ctx.Done():
			return ctx.Err()
		case <-l.ended:
			return l.check()
		}
	}
}

// transferAgain repeats a transfer to node id that raft has given up because a message
// was lost. It does not do so for a node that is down: nothing can be written during a
// transfer.
func transferAgain(raw *raft.RawNode, id uint64) {
	if s := raw.BasicStatus(); s.RaftState != raft.StateLeader || s.LeadTransferee != 0 {
		return
	}
	active := false
	raw.WithProgress(func(other uint64, _ raft.ProgressType, p tracker.Progress) {
		active = active || other == id && p.RecentActive
	})
	if active {
		raw.TransferLeader(id)
	}
}

// Avoid names the nodes that HandOver chooses only if there is no other.
func (l *Log) Avoid(ids []uint64) { l.avoided.Store(&ids) }

// HandOver hands the leadership, if this node has it, to the voting node that has most
// of the log among those that answer. ErrUnhealthy: none answers.
func (l *Log) HandOver(ctx context.Context) error {
	if err := l.check(); err != nil {
		return err
	}
	var to uint64
	if err := l.whileUnsure(ctx, func() (err error) {
		to, err = l.successor(ctx)
		return err
	}); err != nil || to == 0 {
		return err
	}
	return l.MoveLeader(ctx, to)
}

// successor returns the node to hand the leadership to; 0 if this node does not lead,
// or is the only one that votes.
func (l *Log) successor(ctx context.Context) (uint64, error) {
	type answer struct {
		id  uint64
		err error
	}
	found := make(chan answer, 1)
	l.node.inputs.put(func(*raft.RawNode) {
		var avoided []uint64
		if ids := l.avoided.Load(); ids != nil {
			avoided = *ids
		}
		id, err := l.node.successor(avoided)
		found <- answer{id, err}
	})
	select {
	case a := <-found:
		return a.id, a.err
	case <-ctx.Done():
		return 0, ctx.Err()
	case <-l.ended:
		return 0, l.check()
	}
}

func (n *node) successor(avoided []uint64) (best uint64, err error) {
	self := n.raw.BasicStatus()
	if self.RaftState != raft.StateLeader {
		return 0, nil
	}
	var most [4]uint64 // what speaks for the best one, the weightiest first
	n.raw.WithProgress(func(id uint64, typ raft.ProgressType, p tracker.Progress) {
		if id == self.ID || n.isWitness(id) || typ != raft.ProgressTypePeer {
			return
		}
		if best == 0 {
			err = ErrUnhealthy
		}
		// RecentActive outlasts a node by up to an election timeout; a message that
		// was lost to it ends StateReplicate.
		has := [4]uint64{0, 0, 0, p.Match}
		if p.State == tracker.StateReplicate {
			has[0] = 1
		}
		if !slices.Contains(avoided, id) {
			has[1] = 1
		}
		if v := n.monitor.View(); slices.Contains(v.Successors(), id) && !v.Reports[id].Probation {
			has[2] = 1
		}
		if p.RecentActive && (best == 0 || slices.Compare(has[:], most[:]) > 0) {
			best, most, err = id, has, nil
		}
	})
	return best, err
}
