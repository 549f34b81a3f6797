package raftlog

import "go.etcd.io/raft/v3"

// stallElections is for how many election timeouts a leader's WAL may hang.
const stallElections = 5

// stall is how long the leader's WAL has not grown although another node's has.
type stall struct {
	index uint64 // of the last durable entry
	ticks int
}

// watchStall hands the leadership over if the WAL hangs. Such a leader still sends heartbeats, so
// nobody deposes it, but it applies and acknowledges nothing. It stays unless the others have shown
// that they can continue without it. It belongs to the loop.
func (n *node) watchStall() {
	s, own := n.raw.BasicStatus(), n.disk.lastSynced().Index
	overtaken := s.GetCommit() > own
	if link := n.witness.link.Load(); link != nil { // the witness acknowledges nothing that this node lacks
		overtaken = !link.proxy.Alone() && n.witnessView().Match > own
	}
	if s.RaftState != raft.StateLeader || !overtaken || own != n.stall.index {
		n.stall = stall{index: own}
		return
	}
	if n.stall.ticks++; n.stall.ticks < stallElections*int(n.election/n.tick) {
		return
	}
	n.stall.ticks = 0
	if to, _ := n.successor(nil); to != 0 { // otherwise nobody answers
		n.raw.TransferLeader(to)
		n.logger.WithField("to", formatID(to)).Warn("a write to this node's disk hangs: handing the leadership over")
	}
}
