package raftlog

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/base/hints"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/layout"
)

// Raft assumes that no member forgets what it has promised, and does not compare committed
// entries. A member that does forget, unnoticed by incarnation.go, can elect a leader that
// lacks acknowledged writes. The checks here stop a node only on proof of such a loss: two
// different committed entries at one index, or an acknowledged entry that is gone.
//
// The checks miss two entries of the same term, a write that the node had not yet recorded as committed, a node
// that receives a snapshot or runs an older version, and an older copy if the leader has changed since. A
// foreign database goes unnoticed if it ends exactly where the Raft log begins.

// retire keeps the node from starting again, and returns why. After a restart the proof
// may be gone, and a snapshot could replace the only copy of acknowledged writes.
func (n *node) retire(why error) error {
	if err := durable.Write(filepath.Join(n.disk.dir, layout.Retired), []byte(why.Error())); err != nil {
		n.logger.WithError(err).Error("cannot record that this node must not start again: keep it stopped")
	}
	return why
}

// checkRetired refuses data directory dir if its node has stopped for good.
func checkRetired(dir string) error {
	why, err := os.ReadFile(filepath.Join(dir, layout.Raft, layout.Retired))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return fmt.Errorf("the node in %s has stopped for good: %s", dir, why)
}

// noteApplied finds the entry that brought the database to head. It is committed, although
// a crash may have lost the commit index that says so.
func (d *disk) noteApplied(head eventlog.Position) error {
	if d.begun == nil || *d.begun == head {
		return nil
	}
	_, entries, _, err := d.everything()
	for at, i := d.begun, 0; err == nil && i < len(entries); i++ {
		if at, err = reach(at, entries[i:i+1]); err == nil && *at == head {
			d.applied = entries[i].GetIndex()
			break
		}
	}
	return err
}

// lastCommitted returns the newest entry that is both stored and known to be committed.
// Raft's own commit index will not do: entries below it may still wait to replace stored ones.
func (d *disk) lastCommitted() (index, term uint64, ok bool) {
	first, _ := d.mem.FirstIndex() // it cannot fail
	index = max(d.committed.Load(), d.applied, first-1)
	term, err := d.mem.Term(index)
	return index, term, err == nil
}

// conflicts reports whether this node has committed an entry of another term at index.
func (d *disk) conflicts(index, term uint64) bool {
	last, lastTerm, ok := d.lastCommitted()
	if !ok || index > last || term == 0 {
		return false
	}
	if own, err := d.mem.Term(index); err == nil {
		return own != term
	}
	return term > lastTerm // the entry is compacted, but terms never fall along a log
}

// haltOnConflict stops the node because the leader has committed another entry at index. It
// belongs to the loop.
func (n *node) haltOnConflict(index, term uint64) {
	n.halted = n.retire(hints.Conflict.Errorf("the leader has committed entry %d with term %d, but this node has committed a different one: a member has probably voted after losing data", index, term))
}

// agrees reports whether Raft may see m, and stops the node if m proves a loss. It belongs
// to the loop.
func (n *node) agrees(m *raftpb.Message) bool {
	switch m.GetType() {
	case raftpb.MsgHeartbeat:
		// Its commit index is at most what this node has acknowledged to that leader.
		if last, _ := n.disk.mem.LastIndex(); m.GetCommit() > last && m.GetTerm() >= n.raw.BasicStatus().GetTerm() {
			n.halted = n.retire(hints.LostEntries.Errorf("this node has acknowledged entry %d, but its Raft log ends at entry %d: its data directory is an older copy, or has lost writes", m.GetCommit(), last))
			return false
		}
	case raftpb.MsgApp:
		index, term := m.GetIndex(), m.GetLogTerm()
		for rest := m.GetEntries(); !n.disk.conflicts(index, term); rest = rest[1:] {
			if len(rest) == 0 {
				return true
			}
			index, term = rest[0].GetIndex(), rest[0].GetTerm()
		}
		if index <= m.GetCommit() {
			n.haltOnConflict(index, term)
			return false
		}
		// A deposed leader may have such an entry, but never commits it. Raft only answers an
		// older term; otherwise it would acknowledge the entry or overwrite this node's.
		return m.GetTerm() < n.raw.BasicStatus().GetTerm()
	}
	return true
}

// trustsRead reports whether a MsgReadIndexResp may be used: it can arrive before the append
// that reveals a conflict. A leader answers with an entry of its own term, so a follower that
// has committed that index must have reached that term. Any goroutine may call it.
func (n *node) trustsRead(m *raftpb.Message) bool {
	if n.status.Load().Leads {
		return true
	}
	last, term, ok := n.disk.lastCommitted()
	return !ok || m.GetIndex() > last || term >= m.GetTerm()
}
