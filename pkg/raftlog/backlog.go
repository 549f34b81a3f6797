package raftlog

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// A node that pays for each message falls behind for good once messages arrive faster than it
// pays. The functions here make a backlog cost no more than its bytes.

// mergeWrites joins writes of the WAL so that they share one sync. A write that replaces entries
// stays apart, and no write grows much beyond one file of the WAL.
func mergeWrites(writes []*raftpb.Message) (merged []*raftpb.Message) {
	if len(writes) < 2 {
		return writes
	}
	var into *raftpb.Message
	bytes := 0
	for _, m := range writes {
		if into == nil || bytes >= segmentBytes || !continues(into.Entries, m.Entries) {
			into, bytes = &raftpb.Message{}, 0
			merged = append(merged, into)
		}
		bytes += dataBytes(m.Entries)
		into.Entries = append(into.Entries, m.Entries...)
		into.Responses = append(into.Responses, m.Responses...)
		if m.GetTerm() != 0 {
			into.Term, into.Vote, into.Commit = m.Term, m.Vote, m.Commit
		}
		if !raft.IsEmptySnap(m.Snapshot) {
			into.Snapshot = m.Snapshot
		}
	}
	for _, m := range merged {
		m.Responses = highestAcks(m.Responses)
	}
	return merged
}

func continues(before, after []*raftpb.Entry) bool {
	return len(before) == 0 || len(after) == 0 || before[len(before)-1].GetIndex()+1 == after[0].GetIndex()
}

func dataBytes(entries []*raftpb.Entry) (bytes int) {
	for _, e := range entries {
		bytes += len(e.Data)
	}
	return bytes
}

// highestAcks keeps one acknowledgement for each leader. Hundreds at once would overflow the
// transport's queue, which drops the newest.
func highestAcks(responses []*raftpb.Message) []*raftpb.Message {
	isAck := func(m *raftpb.Message) bool { return m.GetType() == raftpb.MsgAppResp && !m.GetReject() }
	leader := func(m *raftpb.Message) [2]uint64 { return [2]uint64{m.GetTo(), m.GetTerm()} }
	highest := map[[2]uint64]*raftpb.Message{}
	for _, m := range responses {
		if isAck(m) && m.GetIndex() >= highest[leader(m)].GetIndex() {
			highest[leader(m)] = m
		}
	}
	return slices.DeleteFunc(responses, func(m *raftpb.Message) bool { return isAck(m) && m != highest[leader(m)] })
}

// appendStart identifies where a MsgApp begins.
type appendStart struct{ term, index uint64 }

// trimRepeat takes the entries out of an append that repeats the previous one. Until a follower has
// confirmed where its log ends, Raft repeats up to a megabyte with every heartbeat, which a thin link
// never works off. An empty append gets the same confirmation. It belongs to the loop.
func (n *node) trimRepeat(m *raftpb.Message) {
	if dataBytes(m.Entries) < 1<<10 { // cheaper than another round trip
		return
	}
	start := appendStart{m.GetTerm(), m.GetIndex()}
	if n.appended[m.GetTo()] != start {
		n.appended[m.GetTo()] = start
		return
	}
	n.raw.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		if id == m.GetTo() && p.State == tracker.StateProbe {
			m.Entries = nil
		}
	})
}
