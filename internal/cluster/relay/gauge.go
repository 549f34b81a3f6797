package relay

import "time"

// Interval returns the time between two samples. A short election timeout does not shorten it: on a busy
// machine, watches would move back and forth.
func Interval(election time.Duration) time.Duration { return max(election, time.Second) / 4 }

// Limits, in samples.
const (
	// stuckSamples is how long a node may apply nothing. When all disks stall together, one node may just
	// have missed an entry. The leader's reports show such a stall well within this time.
	stuckSamples = 6

	lateSamples    = 2  // a node that takes this long to apply an entry does not keep up
	excusedSamples = 4  // after it keeps up again, writes wait for it
	relaySamples   = 20 // and much later reads return, so that they show all the writes that did not wait
)

// Sample is what a node knows of its own progress and of the cluster's.
type Sample struct {
	Applied   uint64 // the newest entry that this node has applied
	Committed uint64 // the newest one that it knows to be committed
	Leads     bool
	Flowing   bool // another node leads, answers this one promptly, and has no write that is held up
}

// State says how a node treats its clients. The zero value is that of a healthy node.
type State struct {
	Relays  bool // the leader answers reads and watches
	Excused bool // the responses to writes do not wait for this node; only if Relays
}

// Gauge decides when a node relays. It is a state machine without I/O or clock. It counts samples
// instead of time, so a process that was paused is not taken for one that is stuck.
type Gauge struct {
	relays  bool
	applied uint64 // in the last sample
	target  uint64 // the committed entry for which the node is waiting

	// These count only while the cluster's writes flow.
	stuck  int // samples in which the node has waited and applied nothing
	waited int // for target
	calm   int // since the node was last late
}

// Add takes the next sample.
func (g *Gauge) Add(s Sample) State {
	if s.Leads {
		*g = Gauge{}
		return State{}
	}
	if s.Flowing {
		g.stuck++
		g.waited++
		g.calm++
	}
	if s.Applied >= g.target {
		g.target, g.waited, g.stuck = s.Committed, 0, 0
	}
	if s.Applied != g.applied {
		g.applied, g.stuck = s.Applied, 0
	}
	if g.waited >= lateSamples {
		g.calm = 0
	}
	g.relays = g.stuck >= stuckSamples || g.relays && g.calm < relaySamples
	return State{Relays: g.relays, Excused: g.relays && g.calm < excusedSamples}
}
