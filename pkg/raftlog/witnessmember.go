package raftlog

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/cluster/witness"
)

// Only Raft's configuration has the witness among the voters. Members keeps it apart, so nothing
// that lists, dials or compares nodes sees it.
//
// A version without witnesses would take it for a voter that is down, and drop it from its
// marks. Such a version refuses all three ways to learn of one: the entry has a type that it
// does not know, a snapshot begins with witnessMagic, and a mark fails its checksum.

// witnessMagic replaces snapshotMagic in a cluster with a witness.
const witnessMagic = "keelson snapshot 3\n"

// besideWitness is the largest number of voting nodes in a cluster with a witness (rule 17).
const besideWitness = 2

// errCrowded can only result from changes that overlap, and another attempt succeeds.
var errCrowded = fmt.Errorf("%w: a cluster has either a witness or more than two voting nodes; try again", ErrUnhealthy)

// magic returns the beginning of a snapshot with these members.
func (ms Members) magic() string {
	if ms.Roster.Exists() {
		return rosterMagic
	}
	if ms.hasNonvoter() {
		return nonvoterMagic
	}
	if ms.Witness != nil {
		return witnessMagic
	}
	return snapshotMagic
}

// after returns the members after a change of kind, or why it cannot be made.
func (ms Members) after(kind raftpb.ConfChangeType, c change) (out Members, err error) {
	out = ms
	_, taken := ms.Member(c.id())
	isWitness := ms.Witness != nil && ms.Witness.ID == c.id()
	switch {
	case c.Roster.Exists() && c.Roster.Version != ms.Roster.Version:
		err = ErrRosterChanged
	case c.Roster.Exists() && c.id() == 0:
	case c.Witness == nil && isWitness:
		err = ErrMemberNotFound
	case c.Witness == nil:
		out, err = ms.with(kind, c.Member)
	case slices.Contains(ms.Removed, c.id()):
		err = ErrMemberRemoved
	case kind == raftpb.ConfChangeRemoveNode && isWitness:
		out.Witness, out.Removed = nil, append(slices.Clone(ms.Removed), c.id())
	case kind != raftpb.ConfChangeAddNode:
		err = ErrMemberNotFound
	case taken || ms.Witness != nil:
		err = ErrMemberExists
	default:
		out.Witness = c.Witness
	}
	if err == nil && out.Witness != nil && len(out.ids(false)) > besideWitness {
		err = errCrowded
	}
	if err != nil {
		return ms, err
	}
	if c.Roster.Exists() {
		out.Roster = c.Roster
		out.Roster.Version++
	}
	return out, nil
}

// CreateWitness creates a record at location for AddWitness, with an ID that was never used. This
// is the only place where a record is created (rule 16).
func (l *Log) CreateWitness(ctx context.Context, location string) (witness.Member, error) {
	m := witness.Member{ID: clusterspec.HashID(rand.Text()), Location: location}
	newest := make(chan witness.Entry, 1)
	if err := l.inLoop(ctx, func(raw *raft.RawNode) error {
		index := raw.BasicStatus().Applied
		term, err := l.node.disk.mem.Term(index)
		newest <- witness.Entry{Term: term, Index: index}
		return err
	}); err != nil {
		return m, err
	}
	last := <-newest
	ctx, cancel := context.WithTimeout(ctx, l.node.witnessTimeout())
	defer cancel()
	return m, witness.NewStore(l.node.witness.open(location), l.cluster, m.ID).Swap(ctx, witness.Record{Term: last.Term, Last: last})
}

// AddWitness gives the witness of CreateWitness a vote, on the leader. The other node must have a
// version that knows witnesses.
func (l *Log) AddWitness(ctx context.Context, m witness.Member) error {
	return l.makeChange(ctx, raftpb.ConfChangeAddNode, func() change { return change{Witness: &m} })
}

// RemoveWitness removes the witness, if there is one, on the leader. Its record stays: a node that
// restarts may not know of the removal yet.
func (l *Log) RemoveWitness(ctx context.Context) error {
	m := l.Members().Witness
	if m == nil {
		return nil
	}
	err := l.makeChange(ctx, raftpb.ConfChangeRemoveNode, func() change { return change{Witness: m} })
	if errors.Is(err, ErrMemberRemoved) { // by another caller
		return nil
	}
	return err
}

// WitnessState returns what this node knows of the witness. With check it reads the record first.
func (l *Log) WitnessState(ctx context.Context, check bool) witness.State {
	link := l.node.witness.link.Load()
	if link == nil {
		return witness.State{}
	}
	state := witness.State{Member: link.Member}
	if check {
		r, err := l.node.access(ctx, link, l.node.witnessTimeout(), link.store.Check)
		state.Err = err
		state.Judge(r, l.Status().ID, l.node.disk.lastSynced())
	} else if err := link.problem.Load(); err != nil {
		state.Err = *err
	}
	state.Alone = link.alone.Load()
	return state
}

// makeWayFor removes the witness if m is about to become the third voting node.
func (l *Log) makeWayFor(ctx context.Context, m clusterspec.Member) error {
	members := l.Members()
	if _, err := members.after(raftpb.ConfChangeAddNode, change{Member: m}); !errors.Is(err, errCrowded) {
		return nil // the change itself reports any other refusal
	}
	if err := l.inLoop(ctx, func(raw *raft.RawNode) error {
		s := raw.Status()
		switch {
		case s.RaftState != raft.StateLeader:
			return ErrNotLeader
		case m.Learner && !caughtUp(s.Progress[m.ID].Match, s.Progress[s.ID].Match):
			return ErrLearnerNotReady
		}
		return nil
	}); err != nil {
		return err
	}
	return l.RemoveWitness(ctx)
}

// dropUnusableWitness removes a witness that the last voting node could not use after the removal
// of node id. That node will not need it, so a slow witness counts as unusable, and the removal
// fits into the caller's time limit.
func (l *Log) dropUnusableWitness(ctx context.Context, id uint64) error {
	brief, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if !slices.Contains(l.Members().ids(false), id) || !l.Status().Leads || l.node.pinned() || l.WitnessState(brief, true).Err == nil {
		return nil
	}
	return l.RemoveWitness(ctx)
}

// checkWitness adds to the conditions of proposeChange, and returns how many witnesses vote after
// cc and how many of those are usable. It belongs to the loop.
func (n *node) checkWitness(cc *raftpb.ConfChange) (voters, up int, err error) {
	link := n.witness.link.Load()
	removes := cc.GetType() == raftpb.ConfChangeRemoveNode
	switch {
	case link == nil:
		return 0, 0, nil
	case removes && cc.GetNodeId() == n.status.Load().ID: // it may be pinned already (rule 15)
		return 0, 0, fmt.Errorf("%w: it became the leader just now, and cannot remove itself", ErrNotLeader)
	case removes && cc.GetNodeId() == link.ID && !link.proxy.PeerIsUp(): // a pin could commit it, and strand this node
		return 0, 0, ErrUnhealthy
	case cc.GetNodeId() == link.ID:
		return 0, 0, nil
	case link.proxy.Pinned() || link.problem.Load() == nil:
		return 1, 1, nil
	}
	return 1, 0, nil
}

// inLoop runs fn in the node's loop.
func (l *Log) inLoop(ctx context.Context, fn func(*raft.RawNode) error) error {
	done := make(chan error, 1)
	l.node.inputs.put(func(raw *raft.RawNode) { done <- fn(raw) })
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	case <-l.ended:
		return l.check()
	}
}
