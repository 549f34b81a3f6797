// Package liveness is a perfect failure detector for tests that run a cluster in one process.
//
// A timeout cannot tell a slow node from a dead one, so a busy machine causes elections at random
// moments. In one process, nodes can see each other instead: Raft's election clock stands still
// while a running majority follows a running leader. The leader then changes only when the test
// stops a node or moves the leadership. Outside tests the detector is off.
package liveness

import (
	"slices"
	"sync"
	"sync/atomic"
)

// View says which leader a node follows. A leader follows itself.
type View struct{ Cluster, Leader, Term uint64 }

type node struct {
	id   uint64
	view func() View
}

var (
	enabled atomic.Bool
	running sync.Map // of *node
)

// Enable turns the detector on for the nodes that start from now on.
func Enable() (disable func()) {
	enabled.Store(true)
	return func() { enabled.Store(false) }
}

// Join announces a running node. view must be safe for concurrent use.
func Join(id uint64, view func() View) (leave func()) {
	if !enabled.Load() {
		return func() {}
	}
	n := &node{id, view}
	running.Store(n, nil)
	return func() { running.Delete(n) }
}

// Confirms reports whether the leader and a majority of the voters run and share the view.
func Confirms(view View, voters func() []uint64) bool {
	var agree []uint64
	for key := range running.Range {
		if n := key.(*node); n.view() == view && slices.Contains(voters(), n.id) {
			agree = append(agree, n.id)
		}
	}
	return slices.Contains(agree, view.Leader) && len(agree) > len(voters())/2
}
