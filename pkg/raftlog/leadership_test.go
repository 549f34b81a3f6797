package raftlog_test

import (
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid"
)

func TestTermBefore(t *testing.T) {
	t.Parallel()
	nodes := nodesOf(t, newNetwork(), t.TempDir(), 3)
	var terms []uint64
	var head eventlog.Head
	for i, leader := range nodes {
		if i > 0 {
			testaid.Must(t, nodes[i-1].MoveLeader(t.Context(), leader.Status().ID))
		}
		_, err := leader.Head(t.Context())
		testaid.Must(t, err)
		head = appendTo(t, leader, head, "key")
		terms = append(terms, leader.Status().Term)
	}
	for term, want := range map[uint64]uint64{terms[1]: terms[0], terms[2]: terms[1], terms[2] + 1: 0} {
		if got := nodes[2].TermBefore(term); got != want {
			t.Errorf("the term before %d is %d, want %d", term, got, want)
		}
	}
}
