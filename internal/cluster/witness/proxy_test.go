package witness

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"
)

// TestHold: a held pin outlasts the peer's return.
func TestHold(t *testing.T) {
	const node, peer, term, ticks = 1, 2, 5, 10
	p := NewProxy(Config{Node: node, Witness: 3, ElectionTicks: ticks, Leaving: func() bool { return false }})
	v := View{Term: term, Leader: node, Synced: Entry{Term: term, Index: 7}, Peer: peer, Match: 7}
	var record Record
	run := func(peerIsUp bool) {
		for range 2 * steadyElections * ticks {
			if peerIsUp {
				p.Heard(&raftpb.Message{Type: new(raftpb.MsgHeartbeatResp), From: new(uint64(peer))})
			}
			p.Tick(v)
			if _, request := p.Ready(v); request != nil {
				if request.Swap != nil {
					record = *request.Swap
				}
				p.Done(request.Number, record, nil)
			}
		}
	}
	run(true)
	if p.Hold(term, true) {
		t.Error("a pin is held that does not exist")
	}
	run(false)
	if p.Hold(term-1, true) || !p.Hold(term, true) {
		t.Fatal("the pin must be held in its own term only")
	}
	run(true)
	if record.Pin != node {
		t.Error("the held pin is gone")
	}
	p.Hold(term, false)
	run(true)
	if record.Pin != 0 {
		t.Error("the released pin is still there")
	}
}
