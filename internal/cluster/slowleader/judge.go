package slowleader

import (
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/base/latency"
)

// Never is the latency of something that does not work.
const Never = 10000 * time.Hour

// Report is what a node has measured. Its JSON form travels between releases. A node of a release
// without reports counts as healthy.
type Report struct {
	Term      uint64 `json:"term"`
	Committed uint64 `json:"committed"`

	Disk  latency.Reading            `json:"disk,omitzero"`
	Write latency.Reading            `json:"write,omitzero"` // from receiving an entry to applying it, in Term
	Links map[uint64]latency.Reading `json:"links,omitempty"`
	Load  int                        `json:"load,omitempty"` // bytes of the largest recent write

	Pinned    bool `json:"pinned,omitempty"` // it leads alone with the witness
	Probation bool `json:"probation,omitempty"`
}

// View is what one node knows of the cluster.
type View struct {
	Election     time.Duration
	Self, Leader uint64
	Voters       []uint64 // without the witness
	Witness      uint64   // 0 if there is none
	Synced       uint64   // the last entry on this node's disk
	Overtaken    bool     // this node leads, and a majority without it has a later entry
	Reports      map[uint64]Report

	// Of this node's own links.
	Recovered map[uint64]time.Duration // how long ago one was last slow, if that was recently
	Lossy     []uint64                 // those on which many of the last probes were late
}

// Cause is what holds up a leader's writes.
type Cause string

// The causes, as the log and status name them.
const (
	SlowDisk    Cause = "a slow disk"
	SlowLinks   Cause = "a slow network or CPU"
	MissesNodes Cause = "a bad link to a follower"
)

// Verdict compares the leader with the node that judges it.
type Verdict struct {
	Cause Cause         // empty if the leader stays
	Wait  time.Duration // for a write under the leader
	Offer time.Duration // for a write under this node
	Gain  time.Duration // the part of Wait beyond noise; positive if there is a Cause
}

// Judge decides whether this node would be a much better leader right now.
func (v View) Judge() Verdict {
	if v.Leader == 0 || v.Leader == v.Self || !slices.Contains(v.Voters, v.Self) || v.behind() || v.Outclassed() {
		return Verdict{}
	}
	leader := v.Reports[v.Leader]
	wait := leader.Disk.Current()
	if leader.Term == v.Reports[v.Self].Term {
		wait = max(wait, leader.Write.Current())
	}
	if v.Witness == 0 {
		wait = max(wait, v.majority([]uint64{v.Leader}, v.toLeader))
	} else if leader.Pinned || wait < v.Election*7/10 || v.toLeader(v.Self) >= v.Election {
		// Both nodes share their only link, and each waits for the other's disk until it pins the witness.
		return Verdict{}
	}
	cause := SlowLinks
	if 2*leader.Disk.Current() >= wait {
		cause = SlowDisk
	}
	verdict := v.compare(cause, wait)
	if missed := v.missed(); missed > wait {
		verdict = v.compare(MissesNodes, missed)
	}
	return verdict
}

func (v View) compare(cause Cause, wait time.Duration) Verdict {
	gain := wait - 2*v.rating(v.Self, v.Leader) - v.Election/100
	if gain <= 0 {
		cause = ""
	}
	return Verdict{Cause: cause, Wait: wait, Offer: v.estimate(v.Self, v.Leader), Gain: gain}
}

// behind reports whether this node lacks a committed entry, and so cannot win an election.
func (v View) behind() bool {
	return slices.ContainsFunc(v.Voters, func(id uint64) bool { return id != v.Self && v.Reports[id].Committed > v.Synced })
}

// missed returns how long a follower has waited for a leader that commits without it. It is 0
// unless this node would serve more followers. A follower that is sick itself gains nothing.
func (v View) missed() (wait time.Duration) {
	prompt, gained := v.prompt(), 0
	if v.Witness != 0 || v.estimate(v.Self, v.Leader) > prompt {
		return 0
	}
	for _, id := range v.others(v.Leader) {
		served := v.toLeader(id) < v.Election/2
		servable := max(v.link(v.Self, id, latency.Reading.Worst), v.Reports[id].Disk.Worst()) <= prompt
		switch {
		case servable && !served && !v.recovering(id):
			gained++
			wait = max(wait, v.toLeader(id))
		case served && v.link(v.Self, id, latency.Reading.Current) >= v.Election/2:
			gained--
		}
	}
	if gained <= 0 {
		return 0
	}
	return wait
}

// prompt is the latency of a link or disk that is beyond suspicion.
func (v View) prompt() time.Duration { return v.Election / 10 }

// recovering reports whether node id was also slow for other nodes while it waited for the leader. The
// leader's connection has the backlog, so it is the last to recover.
func (v View) recovering(id uint64) bool {
	calm := func(other uint64) bool {
		ago, recently := v.Recovered[other]
		return !recently || ago > v.toLeader(id)
	}
	if id == v.Self {
		return !slices.ContainsFunc(v.others(v.Self, v.Leader), calm)
	}
	return !calm(id)
}

// Outclassed reports whether another follower would be a much better leader, and needs neither
// this node nor the leader for that.
func (v View) Outclassed() bool {
	return v.Witness == 0 && slices.ContainsFunc(v.others(v.Self, v.Leader), func(id uint64) bool {
		_, known := v.Reports[id]
		return known && v.rating(v.Self, v.Leader) > 2*v.rating(id, v.Self, v.Leader)+v.Election/10
	})
}

// Successors returns the followers that would lead about as well as the best node.
func (v View) Successors() []uint64 {
	best := Never
	for _, id := range v.Voters {
		best = min(best, v.estimate(id))
	}
	return slices.DeleteFunc(v.others(v.Leader), func(id uint64) bool { return v.estimate(id) > 2*best+v.Election/20 })
}

// Flowing reports whether another node leads, answers this one promptly, and has no write that is held up.
func (v View) Flowing() bool {
	leader, known := v.Reports[v.Leader]
	return known && v.Leader != v.Self && max(leader.Write.Age, v.Reports[v.Self].Links[v.Leader].Age) < v.Election/2
}

// Resigns reports whether this node must hand the leadership over by itself: its disk hangs, and
// no follower sends reports, so none will take over.
func (v View) Resigns() bool {
	own := v.Reports[v.Self]
	hangs := v.Overtaken && own.Disk.Age >= StallElections*v.Election
	judged := slices.ContainsFunc(v.others(v.Self), func(id uint64) bool { return v.Reports[id].Term != 0 })
	if v.Leader != v.Self || own.Pinned || judged {
		return false
	}
	return hangs || own.Disk.Age >= Never
}

// rating is estimate with a penalty for probation. The penalty is small enough that the node still
// replaces a leader that hangs.
func (v View) rating(id uint64, without ...uint64) time.Duration {
	if v.Reports[id].Probation {
		return max(v.estimate(id, without...), v.Election/4)
	}
	return v.estimate(id, without...)
}

// estimate returns how long a commit may take if node id leads, and some nodes do not help.
func (v View) estimate(id uint64, without ...uint64) time.Duration {
	own := v.Reports[id].Disk.Worst()
	if v.Witness != 0 {
		return own
	}
	return max(own, v.majority(append([]uint64{id}, without...), func(other uint64) time.Duration {
		return v.link(id, other, latency.Reading.Worst) + v.Reports[other].Disk.Worst()
	}))
}

// majority returns how long a leader waits until enough of the voters outside without have answered.
func (v View) majority(without []uint64, wait func(id uint64) time.Duration) time.Duration {
	waits := []time.Duration{0} // for itself
	for _, id := range v.others(without...) {
		waits = append(waits, wait(id))
	}
	if len(waits) <= len(v.Voters)/2 {
		return Never
	}
	slices.Sort(waits)
	return waits[len(v.Voters)/2]
}

func (v View) others(without ...uint64) []uint64 {
	return slices.DeleteFunc(slices.Clone(v.Voters), func(id uint64) bool { return slices.Contains(without, id) })
}

func (v View) toLeader(id uint64) time.Duration { return v.link(id, v.Leader, latency.Reading.Current) }

// link covers the connections of both nodes: one carries entries, and the other forwarded requests.
func (v View) link(a, b uint64, measure func(latency.Reading) time.Duration) time.Duration {
	return max(measure(v.Reports[a].Links[b]), measure(v.Reports[b].Links[a]))
}
