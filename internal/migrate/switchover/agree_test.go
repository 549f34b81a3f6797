package switchover

import (
	"fmt"
	"slices"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/tier"
)

func newMove(nodes int, back bool, s stage) *clusterMove {
	m := &clusterMove{ID: "move", Back: back, Stage: s, CopyRevision: 1}
	for i := range nodes {
		m.Members = append(m.Members, member{Name: fmt.Sprint("cp", i+1)})
	}
	return m
}

func TestDecide(t *testing.T) {
	const forward, back, stays, givesUp = false, true, false, true
	m, other := newMove(2, false, ""), newMove(2, false, "")
	other.Digest = "another copy"
	open := func(peer program, revision int64, alarms ...alarm) view {
		return view{open: true, peers: []program{runsKeelson, peer}, revision: revision, alarms: alarms}
	}
	silent := func(peer program) view { return view{peers: []program{runsKeelson, peer}} }
	for _, tt := range []struct {
		name   string
		back   bool
		stage  stage
		giveUp bool
		view   view
		want   action
	}{
		{"a peer has not started keelson", forward, stageCopied, stays, open(runsNothing, 1, m.fence(0)), actWait},
		{"a peer has not stopped etcd", forward, stageCopied, stays, silent(runsEtcd), actWait},
		{"all run keelson", forward, stageCopied, stays, open(runsKeelson, 1, m.fence(0)), actVote},
		{"alarms were disarmed by hand", forward, stageCopied, stays, open(runsKeelson, 1), actVote},
		{"the vote was lost", forward, stageVoted, stays, open(runsNothing, 1, m.fence(0)), actVote},
		{"a vote is missing", forward, stageVoted, stays, open(runsKeelson, 1, m.fence(1)), actWait},
		{"all have voted", forward, stageVoted, stays, open(runsNothing, 1), actClose},
		{"gives up before its vote", forward, stageCopied, givesUp, silent(runsNothing), actUseEtcd},
		{"gives up after its vote", forward, stageVoted, givesUp, open(runsKeelson, 1), actSeal},
		{"cannot tell", forward, stageVoted, givesUp, silent(runsNothing), actWait},
		{"a minority has returned", forward, stageVoted, stays, open(runsEtcd, 1, m.fence(1)), actSeal},
		{"the majority has returned", forward, stageVoted, stays, silent(runsEtcd), actUseEtcd},
		{"sealed", forward, stageVoted, stays, open(runsKeelson, 1, m.seal(1)), actUseEtcd},
		{"keelson has accepted a write", forward, stageVoted, givesUp, open(runsKeelson, 2, m.seal(1)), actUnblock},
		{"closed beats everything", forward, stageVoted, givesUp, view{closed: true, peers: []program{runsEtcd}, alarms: []alarm{m.seal(0)}}, actUseKeelson},

		{"exported", back, stageCopied, stays, open(runsKeelson, 1), actVote},
		{"the copies differ", back, stageVoted, stays, open(runsKeelson, 1, m.vote(0), other.vote(1)), actWait},
		{"all have exported", back, stageVoted, stays, open(runsKeelson, 1, m.vote(0), m.vote(1)), actSeal},
		{"a write came before the seal", back, stageVoted, stays, open(runsKeelson, 2, m.vote(0), m.vote(1), m.seal(1)), actUnblock},
		{"gives up", back, stageBegun, givesUp, open(runsKeelson, 1), actUnblock},
		{"gives up too late", back, stageVoted, givesUp, open(runsKeelson, 1, m.seal(1)), actUseEtcd},
		{"returns late", back, stageVoted, stays, silent(runsEtcd), actUseEtcd},
		{"has no export for that etcd", back, stageBegun, givesUp, silent(runsEtcd), actWait},
	} {
		if got := newMove(2, tt.back, tt.stage).decide(tt.view, tt.giveUp); got != tt.want {
			t.Errorf("%s: got %s, want %s", tt.name, got, tt.want)
		}
	}
}

// world is a state of the model in TestEveryInterleaving.
type world struct {
	back     bool
	closed   bool
	revision int64
	alarms   uint // a bit for each of model.alarms
	nodes    [3]struct {
		stage   stage
		outcome program
		request action // decided, but not yet applied
		subject uint   // its alarms
	}
}

type model struct {
	size   int
	alarms []alarm // a fence or vote for each node, and then the seals
}

func (m model) view(w world, answers bool) view {
	var v view
	up := 0
	for _, n := range w.nodes[:m.size] {
		if n.outcome == runsEtcd || n.stage == stageBegun && !w.back {
			v.peers = append(v.peers, runsEtcd)
		} else {
			v.peers = append(v.peers, runsKeelson)
			up++
		}
	}
	if answers && up > m.size/2 {
		v.open, v.closed, v.revision = !w.closed, w.closed, w.revision
		for bit, a := range m.alarms {
			if w.alarms>>bit&1 == 1 {
				v.alarms = append(v.alarms, a)
			}
		}
	}
	return v
}

// decide lets node i look at the cluster. That forgets its earlier request, as after a kill.
func (m model) decide(w world, i int, answers, giveUp bool) world {
	n := &w.nodes[i]
	move := newMove(m.size, w.back, n.stage)
	move.Self = i
	n.request, n.subject = move.decide(m.view(w, answers), giveUp || n.stage == stageBegun), 0
	switch n.request {
	case actUseEtcd:
		n.outcome = runsEtcd
	case actUseKeelson:
		n.outcome = runsKeelson
	case actVote:
		n.stage, n.subject = stageVoted, 1<<i
	case actSeal:
		n.subject = 1 << slices.Index(m.alarms, move.seal(w.revision))
	case actUnblock:
		n.subject = w.alarms
	default:
	}
	return w
}

// apply lets the request of node i arrive.
func (m model) apply(w world, i int) world {
	n, next := &w.nodes[i], actWait
	switch {
	case n.request == actSeal || n.request == actVote && w.back:
		w.alarms |= n.subject
	case n.request == actVote:
		w.alarms &^= n.subject
	case n.request == actUnblock:
		w.alarms &^= n.subject
		next = actClose
	case n.request == actClose && w.alarms == 0:
		w.closed = true
	}
	n.request, n.subject = next, 0
	return w
}

func (m model) successors(w world) (all []world) {
	if written := w; w.alarms == 0 {
		written.revision = 2
		all = append(all, written)
	}
	for i, n := range w.nodes[:m.size] {
		if n.outcome != "" {
			continue
		}
		if copied := w; n.stage == stageBegun {
			copied.nodes[i].stage = stageCopied
			all = append(all, copied)
		}
		all = append(all, m.apply(w, i), m.decide(w, i, true, true), m.decide(w, i, true, false), m.decide(w, i, false, true), m.decide(w, i, false, false))
	}
	return all
}

// violation checks a state, and that the nodes can finish from there.
func (m model) violation(w world) string {
	for round := range 4 * m.size {
		if i := round % m.size; w.nodes[i].outcome == "" {
			w = m.apply(m.apply(m.decide(w, i, true, true), i), i)
		}
	}
	for _, n := range w.nodes[:m.size] {
		switch moved := (n.outcome == runsEtcd) == w.back; {
		case n.outcome == "":
			return "a node cannot finish"
		case n.outcome != w.nodes[0].outcome:
			return "the nodes disagree"
		case moved && n.stage != stageVoted:
			return "a node has moved without a copy"
		case n.outcome == runsEtcd && w.revision != 1:
			return "etcd lacks a write"
		}
	}
	return ""
}

// TestEveryInterleaving explores all orders of decisions, delayed or lost requests, timeouts and a client's write.
func TestEveryInterleaving(t *testing.T) {
	for _, back := range []bool{false, true} {
		m, start := model{size: tier.Cases(3, 2)}, world{back: back, revision: 1}
		move := newMove(m.size, back, "")
		for i := range m.size {
			start.nodes[i].stage = stageBegun
			if back {
				m.alarms = append(m.alarms, move.vote(i))
			} else {
				m.alarms = append(m.alarms, move.fence(i))
				start.alarms |= 1 << i
			}
		}
		m.alarms = append(m.alarms, move.seal(1), move.seal(2))
		seen, outcomes := map[world]bool{start: true}, map[program]bool{}
		for queue := []world{start}; len(queue) > 0; queue = queue[1:] {
			if problem := m.violation(queue[0]); problem != "" {
				t.Fatalf("%s after %+v", problem, queue[0])
			}
			outcomes[queue[0].nodes[0].outcome] = true
			for _, w := range m.successors(queue[0]) {
				if !seen[w] {
					seen[w] = true
					queue = append(queue, w)
				}
			}
		}
		t.Logf("back=%t: %d states", back, len(seen))
		if !outcomes[runsEtcd] || !outcomes[runsKeelson] {
			t.Errorf("back=%t: the only outcomes are %v", back, outcomes)
		}
	}
}
