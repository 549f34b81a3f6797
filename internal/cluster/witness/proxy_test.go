package witness

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"
)

func TestPinLastsWhilePeerIsDown(t *testing.T) {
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
	for _, peerIsUp := range []bool{true, false, true} {
		run(peerIsUp)
		if pinned := record.Pin == node; pinned == peerIsUp {
			t.Errorf("the peer is up: %v, and the record is %+v", peerIsUp, record)
		}
	}
}
