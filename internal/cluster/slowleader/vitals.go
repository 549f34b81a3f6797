package slowleader

import (
	"time"

	"github.com/keelson-io/keelson/internal/base/latency"
)

// Vitals are the measurements that a node shows to its operator.
type Vitals struct {
	Disk, Write latency.Reading
	Links       map[uint64]latency.Reading // to the other voters
	Lossy       []uint64                   // see View.Lossy
	Successors  []uint64                   // see View.Successors
	Takeover    *Takeover                  // nil unless the node leads because of it

	Flowing         bool   // see View.Flowing
	LeaderCommitted uint64 // by the leader's last report

	// Of the snapshot that the node is receiving; both are 0 if there is none.
	ReceivedBytes, SnapshotBytes int64
}

// Takeover records a challenge.
type Takeover struct {
	From  uint64 // the leader
	Term  uint64 // of the campaign
	Cause Cause
	At    time.Time
}
