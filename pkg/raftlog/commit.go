package raftlog

import (
	"context"
	"errors"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// Raft does not sync the commit index: after a restart the leader tells it again. But a
// membership change takes effect when it is applied, so the commit index also decides who
// votes, and a node with outdated members may never get a leader. Four rules cover that:
//
//   - A node syncs the commit index before it applies a change (awaitDurableCommit).
//   - A node that starts works out which changes must be committed (repairState).
//   - A node without a leader learns of a committed change from a pre-vote request
//     (learnCommit).
//   - When one of two voters is removed, it stays until the other has applied that
//     (leave). The other cannot elect itself before, and nobody else may be able to tell it.

// errLeaving stops the applying of entries, but not the node: see leave.
var errLeaving = errors.New("raft: this node waits until the last voter has applied its removal")

// isChange reports whether e changes the members. The second type is for the witness.
func isChange(e *raftpb.Entry) bool {
	return e.GetType() == raftpb.EntryConfChange || e.GetType() == raftpb.EntryConfChangeV2
}

// noteChanges records the newest membership change among entries.
func (d *disk) noteChanges(entries []*raftpb.Entry) {
	for _, e := range entries {
		if isChange(e) && e.GetIndex() > d.change.Load() {
			d.change.Store(e.GetIndex())
		}
	}
}

// commitsChange reports whether writing state may commit a membership change.
func (d *disk) commitsChange(state *raftpb.HardState) bool {
	before := d.committed.Load()
	return before < state.GetCommit() && before < d.change.Load()
}

// awaitDurableCommit waits until a restart would find that change e is committed.
func (d *disk) awaitDurableCommit(ctx context.Context, e *raftpb.Entry) error {
	for {
		at, grown := d.synced.now()
		if at >= e.GetIndex() {
			return nil
		}
		select {
		case <-grown:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// repairState returns the state that entries imply. The WAL writes entries first, so a
// crash can keep them and lose the state that came with them. A leader proposes a
// membership change only after it has applied the one before, so all but the last are
// committed. A node that is two changes behind could be elected by a majority that does
// not overlap with the current one.
func repairState(state *raftpb.HardState, entries []*raftpb.Entry) (_ *raftpb.HardState, changed bool) {
	var committed, last uint64
	for _, e := range entries {
		if isChange(e) {
			committed, last = last, e.GetIndex()
		}
	}
	if committed <= state.GetCommit() {
		return state, false
	}
	term, vote := state.GetTerm(), state.GetVote()
	if newest := entries[len(entries)-1].GetTerm(); newest > term {
		term, vote = newest, raft.None // a vote in that term would have been synced
	}
	return &raftpb.HardState{Term: &term, Vote: &vote, Commit: &committed}, true
}

// commitNotice names a committed entry. It travels as the only entry of a MsgPreVote or
// a MsgHeartbeatResp, where raft ignores it.
func commitNotice(index, term uint64) []*raftpb.Entry {
	return []*raftpb.Entry{{Index: &index, Term: &term}}
}

// announceCommit adds the newest applied entry to the pre-vote requests in messages. It
// belongs to the loop.
func (n *node) announceCommit(messages []*raftpb.Message) {
	for _, m := range messages {
		if m.GetType() != raftpb.MsgPreVote {
			continue
		}
		index := n.raw.BasicStatus().Applied
		if term, err := n.disk.mem.Term(index); err == nil {
			m.Entries = commitNotice(index, term)
		}
	}
}

// learnCommit takes the commit notice in m, if this node has no leader and a membership
// change that it does not know to be committed. It belongs to the loop.
func (n *node) learnCommit(m *raftpb.Message) {
	term := m.GetTerm()
	if m.GetType() == raftpb.MsgPreVote {
		term-- // it names the sender's next term
	} else if m.GetType() != raftpb.MsgHeartbeatResp {
		return
	}
	if len(m.GetEntries()) != 1 {
		return
	}
	s, e := n.raw.BasicStatus(), m.GetEntries()[0]
	if s.Lead != raft.None || s.GetCommit() >= min(e.GetIndex(), n.disk.change.Load()) {
		return
	}
	if has, err := n.disk.mem.Term(e.GetIndex()); err != nil || has != e.GetTerm() {
		return
	}
	// Only a leader's message raises raft's commit index. So the node sends itself an empty
	// append, which raft checks against the log, and forgets that leader at once.
	_ = n.raw.Step(&raftpb.Message{
		Type: raftpb.MsgApp.Enum(), From: &s.ID, To: &s.ID, Term: new(max(term, s.GetTerm())),
		Index: e.Index, LogTerm: e.Term, Commit: e.Index,
	})
	_ = n.raw.ForgetLeader() // no follower refuses
}

// leave returns errLeaving if change e removes this node and leaves a single voter. The
// node then does not apply e. It tells that voter with each tick that e is committed, and
// stops when the voter has applied e and refuses the message.
func (l *Log) leave(e *raftpb.Entry) error {
	cc, c, err := decodeChange(e)
	if err != nil {
		return err
	}
	before := l.Members()
	after, refused := before.after(cc.GetType(), c)
	if refused != nil || !slices.Contains(after.Removed, l.id) || len(before.ids(false)) != 2 || len(after.ids(false)) != 1 {
		return nil //nolint:nilerr // applyChange reports a refusal
	}
	survivor := after.ids(false)[0]
	l.logger.WithField("node", formatID(survivor)).Info("this node was removed from the cluster; it stops once the last voting node knows that")
	l.node.inputs.put(func(*raft.RawNode) {
		l.node.farewell = &farewell{to: survivor, index: e.GetIndex(), term: e.GetTerm()}
		l.node.sayFarewell()
	})
	return errLeaving
}

// farewell is the entry that has removed this node, and the voter that must learn of it.
type farewell struct{ to, index, term uint64 }

// sayFarewell sends the farewell, if this node is leaving. It belongs to the loop.
func (n *node) sayFarewell() {
	if f := n.farewell; f != nil {
		s := n.raw.BasicStatus()
		n.transport.Send([]*raftpb.Message{{
			Type: raftpb.MsgHeartbeatResp.Enum(), From: &s.ID, To: &f.to, Term: new(s.GetTerm()), Entries: commitNotice(f.index, f.term),
		}})
	}
}

// refusedBy says that node id has refused a message because this node was removed, and
// reports whether the node stops. A learner may know that before the last voter does.
func (l *Log) refusedBy(id uint64) bool {
	members := l.Members()
	voters := members.ids(false)
	if m, _ := members.Member(id); m.Learner && len(voters) == 2 && slices.Contains(voters, l.id) {
		return false
	}
	l.stop(eventlog.ErrRemoved)
	return true
}
