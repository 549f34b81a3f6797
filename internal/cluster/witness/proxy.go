package witness

import (
	"errors"

	"go.etcd.io/raft/v3/raftpb"
)

// steadyElections is for how many election timeouts a peer must keep up before an unpin.
const steadyElections = 3

// Config is the fixed part of a Proxy.
type Config struct {
	Node, Witness uint64
	ElectionTicks int

	// Leaving reports whether the node's log holds its own unapplied removal.
	Leaving func() bool

	// Omit is a rule to break, for tests that show why it is needed; otherwise 0.
	Omit int
}

// View is the state of the node's Raft.
type View struct {
	Term   uint64
	Leader uint64 // 0 if there is none
	Synced Entry  // the last entry that is durable on this node
	Peer   uint64 // the other voting node; 0 if there is none
	Match  uint64 // on a leader, up to where the peer's log is known to match
}

// Request is an access to the Store. Its result goes to Proxy.Done, within a time limit.
type Request struct {
	Number uint64
	Swap   *Record // the argument of Store.Swap; nil for Store.Read
}

// task is a read of the record, followed by a swap if the record allows it.
type task int

const (
	idle task = iota
	voting
	pinning
	unpinning
)

// Proxy answers for the witness in one node. It is a state machine without I/O, clock or
// goroutines: after any input, its owner calls Ready and acts on the result at once.
type Proxy struct {
	cfg Config

	// Counted in ticks.
	leaderless int // since there was a sign of a leader
	silent     int // since the peer was heard
	lagging    int // since the peer was given goal to reach
	steady     int // since the peer was silent or lagging
	pause      int // until a failed pin or unpin is tried again

	peer uint64
	goal uint64 // an index

	term    uint64 // in which this node leads; 0 if it does not
	pinned  bool   // the proxy answers for the witness
	claimed Entry  // the newest entry named in a pin or acknowledged; zero if no pin of term can exist
	acked   uint64 // the newest index acknowledged in term
	failing bool   // an attempt to pin has failed, and the leader may have to step down

	task   task
	ballot *raftpb.Message // the request for a vote or pre-vote that is being answered
	read   *Record         // the result of the task's read, until it is acted on
	open   *Request        // whose result is awaited
	count  uint64          // of requests

	responses []*raftpb.Message
}

// NewProxy returns the proxy of a process that has just started, or just learned of the witness.
func NewProxy(cfg Config) *Proxy { return &Proxy{cfg: cfg} }

func (p *Proxy) omits(rule int) bool { return p.cfg.Omit == rule }

// Pinned reports whether this node commits entries without its peer.
func (p *Proxy) Pinned() bool { return p.pinned }

// Alone reports whether this node leads and the record may be pinned to it, so that the peer
// could not take over.
func (p *Proxy) Alone() bool { return p.claimed != Entry{} }

// PeerIsUp reports whether the peer, if there is one, has answered this leader just now.
func (p *Proxy) PeerIsUp() bool { return p.peer == 0 || max(p.silent, p.lagging) <= 1 }

// Voting reports whether a new campaign must wait (rule 13): it would make the answer of a
// slow witness useless.
func (p *Proxy) Voting() bool { return p.task == voting && !p.omits(13) }

// Heard takes note of a message from another node.
func (p *Proxy) Heard(m *raftpb.Message) {
	switch m.GetType() {
	case raftpb.MsgApp, raftpb.MsgHeartbeat:
		p.leaderless = 0
	case raftpb.MsgAppResp, raftpb.MsgHeartbeatResp, raftpb.MsgVoteResp:
	default: // a node that asks for votes may not hear this one
		return
	}
	if m.GetFrom() == p.peer {
		p.silent = 0
	}
}

// Gone says that the process of node id has exited or makes no progress, so there is no point in waiting for it.
func (p *Proxy) Gone(id uint64) {
	if id == p.peer {
		p.silent, p.leaderless, p.steady = p.cfg.ElectionTicks, p.cfg.ElectionTicks, 0
	}
}

// Tick is called once in a heartbeat interval, before Raft's own tick.
func (p *Proxy) Tick(v View) {
	p.follow(v)
	p.leaderless++
	p.silent++
	p.pause = max(0, p.pause-1)
	if p.term == 0 {
		return
	}
	p.leaderless = 0
	if p.lagging++; v.Match >= p.goal || p.omits(14) {
		p.lagging, p.goal = 0, v.Synced.Index
	}
	if p.steady++; p.needsPin() {
		p.steady = 0
	} else {
		p.failing = false
	}
}

// patience leaves the leader time to pin before Raft's quorum check deposes it.
func (p *Proxy) patience() int { return p.cfg.ElectionTicks * 7 / 10 }

// needsPin is rule 14.
func (p *Proxy) needsPin() bool { return p.peer == 0 || max(p.silent, p.lagging) >= p.patience() }

// follow drops what a change of the leader or the peer has made obsolete.
func (p *Proxy) follow(v View) {
	if v.Peer != p.peer {
		p.peer, p.steady = v.Peer, 0
	}
	term := uint64(0)
	if v.Leader == p.cfg.Node {
		term = v.Term
	}
	if term != p.term {
		p.term, p.acked, p.failing = term, 0, false
		p.lagging, p.steady, p.pause, p.goal = 0, 0, 0, 0
		if !p.omits(8) {
			p.pinned, p.claimed = false, Entry{}
		}
		p.finish()
	}
	if p.task == voting && v.Leader != 0 {
		p.finish()
	}
}

// finish ends the task. The result of an open request is ignored.
func (p *Proxy) finish() { p.task, p.ballot, p.read, p.open = idle, nil, nil, nil }

// Step takes a message of Raft to the witness. Appends and snapshots need not be passed.
func (p *Proxy) Step(m *raftpb.Message) {
	switch m.GetType() {
	case raftpb.MsgPreVote, raftpb.MsgVote:
		// The witness hears no heartbeats, so it would help to depose a healthy leader.
		if p.term == 0 && (p.leaderless >= p.cfg.ElectionTicks || p.peer == 0 || p.omits(13)) {
			p.finish()
			p.task, p.ballot = voting, m
		}
	case raftpb.MsgHeartbeat:
		if m.GetTerm() != p.term || !p.pinned && (p.task != pinning || p.failing) {
			return
		}
		response := p.respond(raftpb.MsgHeartbeatResp, p.term)
		if p.pinned || p.omits(10) {
			response.Context = m.Context
		}
	}
}

func (p *Proxy) respond(kind raftpb.MessageType, term uint64) *raftpb.Message {
	m := &raftpb.Message{Type: &kind, From: &p.cfg.Witness, To: &p.cfg.Node, Term: &term}
	p.responses = append(p.responses, m)
	return m
}

// Done takes the result of a request. r is that of a read.
func (p *Proxy) Done(number uint64, r Record, err error) {
	if p.open == nil || p.open.Number != number {
		return
	}
	swap := p.open.Swap
	p.open = nil
	if errors.Is(err, ErrMissing) && swap == nil && p.omits(16) {
		r, err = Record{}, nil
	}
	switch {
	case errors.Is(err, ErrConflict): // Ready reads again
		return
	case err != nil:
		p.failing = p.failing || p.task == pinning
		p.pause = p.cfg.ElectionTicks / 2
		if p.task == pinning && p.omits(12) {
			p.claimed = Entry{}
		}
	case swap == nil:
		p.read = &r
		return
	case p.task == voting:
		p.respond(raftpb.MsgVoteResp, swap.Term)
	case p.task == pinning:
		p.pinned, p.failing = true, false
	case p.task == unpinning:
		p.claimed = Entry{}
	}
	p.finish()
}

// Ready returns the witness's responses, which Raft must get before any other input, and a
// request to start, if any.
func (p *Proxy) Ready(v View) (responses []*raftpb.Message, request *Request) {
	p.follow(v)
	if p.task == unpinning && p.needsPin() {
		p.finish()
	}
	if p.task == idle {
		p.task = p.nextTask(v)
	}
	var swap *Record
	if p.read != nil {
		swap = p.decide(v, *p.read)
	}
	if p.task != idle && p.open == nil && (p.read == nil || swap != nil) {
		p.count++
		request = &Request{Number: p.count, Swap: swap}
		p.open, p.read = request, nil
	}
	if p.pinned && p.term != 0 && v.Synced.Term == p.term && v.Synced.Index > p.acked {
		p.acked, p.claimed = v.Synced.Index, v.Synced // rule 9
		p.respond(raftpb.MsgAppResp, p.term).Index = new(p.acked)
	}
	responses, p.responses = p.responses, nil
	return responses, request
}

// nextTask returns what a leader has to do about the pin.
func (p *Proxy) nextTask(v View) task {
	switch {
	case p.term == 0 || p.pause > 0 || v.Synced.Term != p.term:
	case !p.pinned && p.needsPin() && (p.omits(15) || !p.cfg.Leaving()):
		return pinning
	case p.Alone() && p.steady >= steadyElections*p.cfg.ElectionTicks:
		return unpinning
	}
	return idle
}

// decide continues the task after its read. It returns the record to write, or nil if the task
// is finished or must wait.
func (p *Proxy) decide(v View, r Record) *Record {
	switch {
	case p.task == voting:
		return p.vote(v, r)
	case r.Term > p.term && !p.omits(6):
		if !p.omits(7) {
			p.respond(raftpb.MsgHeartbeatResp, r.Term)
		}
		p.pinned, p.failing, p.pause = false, true, p.cfg.ElectionTicks
	case p.task == unpinning:
		// Only now that the witness has answered: while it is down, the pin keeps this node going.
		p.pinned = false
		if p.omits(11) {
			r.Pin = 0
			return &r
		}
		if v.Match < p.claimed.Index {
			return nil
		}
		r.Term, r.Vote, r.Last, r.Pin = p.term, p.cfg.Node, p.claimed, 0
		return &r
	case !p.needsPin(): // the peer is back
	case p.omits(1) && r.Term == p.term && r.Pin == p.cfg.Node:
		p.pinned = true
	default:
		p.claimed = v.Synced // rule 12: from here on the pin may exist
		r.Term, r.Vote, r.Last, r.Pin = p.term, p.cfg.Node, v.Synced, p.cfg.Node
		return &r
	}
	p.finish()
	return nil
}

// vote is decide for the ballot.
func (p *Proxy) vote(v View, r Record) *Record {
	term, kind := p.ballot.GetTerm(), raftpb.MsgVoteResp
	if p.ballot.GetType() == raftpb.MsgPreVote {
		kind = raftpb.MsgPreVoteResp
	}
	if p.omits(4) {
		r.Pin = 0
	}
	switch {
	case !r.grants(p.cfg.Node, term, Entry{p.ballot.GetLogTerm(), p.ballot.GetIndex()}):
		if r.Term > v.Term && !p.omits(7) { // otherwise silence is refusal enough
			p.respond(kind, r.Term).Reject = new(true)
		}
	case kind == raftpb.MsgPreVoteResp:
		p.respond(kind, term)
	default:
		if r.Term, r.Vote = term, p.cfg.Node; p.omits(5) {
			r.Pin = 0
		}
		return &r
	}
	p.finish()
	return nil
}
