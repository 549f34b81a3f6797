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
	n.abdicate()
}

// The least and the most election timeouts that a write to the database may take.
const hangElections, maxHangElections = 10, 30

// hang tells a database that hangs from a slow one. Its numbers are ticks.
type hang struct {
	write          uint64 // in flight; 0 if there is none
	ticks, slowest int    // of that write, and of those that have finished
}

// tick reports whether write hangs. A disk that was slow before gets more time, or slow nodes would
// pass the leadership around.
func (h *hang) tick(write uint64, election int) bool {
	if write == 0 || write != h.write {
		*h = hang{write: write, slowest: max(h.slowest, h.ticks)}
	}
	h.ticks++
	return h.ticks >= min(max(hangElections*election, 2*h.slowest), maxHangElections*election)
}

// watchDatabase is watchStall for the database, which may be on another disk.
func (n *node) watchDatabase() {
	election := int(n.election / n.tick)
	hangs := n.hang.tick(n.writing(), election)
	link := n.witness.link.Load()
	if n.hangs.Store(hangs); hangs && n.hang.ticks%(stallElections*election) == 0 && (link == nil || !link.proxy.Alone()) {
		n.abdicate()
	}
}

// abdicate hands the leadership over, if this node has it.
func (n *node) abdicate() {
	if to, _ := n.successor(nil); to != 0 { // otherwise nobody answers
		n.raw.TransferLeader(to)
		n.logger.WithField("to", formatID(to)).Warn("a write to this node's disk hangs: handing the leadership over")
	}
}

// Stalled reports whether a write to the database hangs.
func (l *Log) Stalled() bool { return l.node.hangs.Load() }
