package raftlog

import (
	"fmt"
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
)

func TestMergeWrites(t *testing.T) {
	write := func(term, index uint64, bytes int) *raftpb.Message {
		ack := &raftpb.Message{Type: raftpb.MsgAppResp.Enum(), Term: &term, Index: &index}
		return &raftpb.Message{Entries: []*raftpb.Entry{{Term: &term, Index: &index, Data: make([]byte, bytes)}}, Responses: []*raftpb.Message{ack}}
	}
	vote := &raftpb.Message{Term: new(uint64(3)), Vote: new(uint64(7)), Responses: []*raftpb.Message{{Type: raftpb.MsgVoteResp.Enum()}}}
	lateAck := &raftpb.Message{Responses: write(2, 4, 0).Responses}
	var got []string
	for _, m := range mergeWrites([]*raftpb.Message{
		write(2, 5, 0), write(2, 6, 0), lateAck, vote, write(3, 7, 0),
		write(4, 6, segmentBytes), // replaces entries
		write(4, 7, 0),
	}) {
		text := fmt.Sprintf("vote %d, %d entries", m.GetVote(), len(m.Entries))
		for _, r := range m.Responses {
			text += fmt.Sprintf(", %v %d", r.GetType(), r.GetIndex())
		}
		got = append(got, text)
	}
	want := []string{"vote 7, 3 entries, MsgAppResp 6, MsgVoteResp 0, MsgAppResp 7", "vote 0, 1 entries, MsgAppResp 6", "vote 0, 1 entries, MsgAppResp 7"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
}
