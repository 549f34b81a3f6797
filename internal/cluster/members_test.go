package cluster

import (
	"testing"

	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// The refusal of a sure learner ends a client's watch for good.
func TestRemovedNodeIsNoSureLearner(t *testing.T) {
	members := raftlog.Members{Members: []clusterspec.Member{{ID: 1}, {ID: 2, Learner: true}}, Removed: []uint64{3}}
	for id, want := range map[uint64][2]bool{1: {false, true}, 2: {true, true}, 3: {true, false}} {
		if learner, sure := isLearner(members, id, true); [2]bool{learner, sure} != want {
			t.Errorf("node %d: learner %t, sure %t", id, learner, sure)
		}
	}
}
