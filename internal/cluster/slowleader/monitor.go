package slowleader

import (
	"maps"
	"math/bits"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/base/latency"
)

// Limits, in election timeouts.
const (
	WindowElections = 2 // how long a measurement is recent
	StallElections  = 5 // how long a probe or a write may take before it hangs

	probationElections = 300
	recoveryElections  = 15 // how long TCP may take to notice that a link works again
	holdBackElections  = 3  // how long a node leaves an election to better ones
	forgetElections    = 5  // in which a leader that does well loses most of its debt
)

// TrialBytes is the size of the smallest trial. It exceeds a jumbo frame, and fits TCP's initial window.
const TrialBytes = 12 << 10

// A link is lossy if lossyProbes of its last 32 probes took as long as a retransmission.
const lossyProbes, retransmission = 6, 200 * time.Millisecond

// Probe asks a node for its Report, or the witness whether it could vote. The result goes to
// Monitor.Answered or Monitor.Failed, within a time limit.
type Probe struct {
	To    uint64
	Bytes int // of padding, in a trial
}

// peer is the state of the link to another voter.
type peer struct {
	meter   latency.Meter // a failed probe stays in flight until another one succeeds
	report  *Report       // nil if it has sent none
	sent    time.Time     // the last probe
	open    bool          // that probe has no result yet
	failing bool
	late    uint32    // a bit for each of the last probes
	slow    time.Time // when the link last was

	trial trial     // the last one that was answered
	rest  time.Time // no trial begins before
}

type trial struct {
	bytes int
	took  time.Duration
	ended time.Time
}

// Monitor decides when one node probes and campaigns. It is a state machine without I/O, clock or goroutines.
type Monitor struct {
	tick  time.Duration
	view  View // its maps are replaced, never changed
	peers map[uint64]*peer

	debt      float64   // the sum of Verdict.Gain over time, in square seconds
	led       time.Time // when there last was a leader
	probation time.Time // until when
	resigned  uint64    // a term in which this node has handed over
}

// NewMonitor returns a monitor whose Tick is called once in tick.
func NewMonitor(tick time.Duration) *Monitor { return &Monitor{tick: tick, peers: map[uint64]*peer{}} }

// View returns the view of the last tick.
func (m *Monitor) View() View { return m.view }

// Resigned says that this node hands over in term, which leads to no probation.
func (m *Monitor) Resigned(term uint64) { m.resigned = term }

// HoldsBack reports whether this node leaves an election to the others for now.
func (m *Monitor) HoldsBack(now time.Time) bool {
	return now.Sub(m.led) < holdBackElections*m.view.Election && m.view.Outclassed()
}

// Tick takes the node's state, and returns the probes to send. It adds the reports to v, and the
// links and the probation to own.
func (m *Monitor) Tick(now time.Time, v View, own Report) []Probe {
	if term := m.view.Reports[v.Self].Term; v.Leader != m.view.Leader || own.Term != term {
		m.debt = 0
		if m.view.Leader == v.Self && m.resigned != term {
			m.probation = now.Add(probationElections * v.Election)
		}
	}
	if v.Leader != 0 {
		m.led = now
	}
	own.Probation = now.Before(m.probation)
	m.view = v
	m.view.Reports = m.gather(now, own)
	m.recallLinks(now)

	verdict := m.view.Judge()
	m.debt = max(0, m.debt+min(max(verdict.Gain, -v.Election), v.Election).Seconds()*m.tick.Seconds())
	if verdict.Cause == "" {
		m.debt *= 1 - m.tick.Seconds()/(forgetElections*v.Election).Seconds()
	}
	return m.probes(now, verdict)
}

// targets returns the nodes to probe, and the witness. Only voters probe.
func (v View) targets() []uint64 {
	switch {
	case !slices.Contains(v.Voters, v.Self):
		return nil
	case v.Witness != 0:
		return append(v.others(v.Self), v.Witness)
	}
	return v.others(v.Self)
}

func (m *Monitor) gather(now time.Time, own Report) map[uint64]Report {
	targets := m.view.targets()
	maps.DeleteFunc(m.peers, func(id uint64, p *peer) bool { return !p.open && !slices.Contains(targets, id) })
	own.Links = map[uint64]latency.Reading{}
	reports := map[uint64]Report{m.view.Self: own}
	for _, id := range targets {
		if m.peers[id] == nil {
			m.peers[id] = &peer{meter: latency.Meter{Window: WindowElections * m.view.Election}}
		}
		p := m.peers[id]
		if id != m.view.Witness {
			own.Links[id] = p.meter.Read(now)
		}
		if p.report != nil {
			reports[id] = *p.report
		}
	}
	return reports
}

// recallLinks adds the recent past of this node's links to the view.
func (m *Monitor) recallLinks(now time.Time) {
	v := &m.view
	v.Recovered, v.Lossy = map[uint64]time.Duration{}, nil
	for id, link := range v.Reports[v.Self].Links {
		p := m.peers[id]
		if link.Typical > v.prompt() || link.Age >= v.Election/2 {
			p.slow = now
		}
		if ago := now.Sub(p.slow); ago < recoveryElections*v.Election {
			v.Recovered[id] = ago
		}
		if bits.OnesCount32(p.late) >= lossyProbes {
			v.Lossy = append(v.Lossy, id)
		}
	}
}

// due reports whether the leader has used up this node's patience. A slow node has more, because
// a leader's occasional extra syncs take as long as its own would.
func (m *Monitor) due(verdict Verdict) bool {
	patience := (m.view.Election + 4*verdict.Offer).Seconds()
	return verdict.Cause != "" && m.debt >= patience*patience/2
}

func (m *Monitor) probes(now time.Time, verdict Verdict) (probes []Probe) {
	for _, id := range m.view.targets() {
		p, probe := m.peers[id], Probe{To: id}
		switch {
		case p.open:
			continue
		case m.due(verdict) && id != m.view.Leader && !m.proven(now, p, verdict) && !now.Before(p.rest):
			probe.Bytes = m.trialBytes(verdict)
		case id == m.view.Witness || now.Sub(p.sent) < m.interval(id, verdict):
			continue
		}
		if !p.failing {
			p.meter.Begin(now)
		}
		p.open, p.sent = true, now
		probes = append(probes, probe)
	}
	return probes
}

// interval returns the time between two probes of node id. A slow link gets fewer, since they add to its load.
func (m *Monitor) interval(id uint64, verdict Verdict) time.Duration {
	v := m.view
	longest, paced := v.Election*3/4, 4*v.Reports[v.Self].Links[id].Least
	switch {
	case verdict.Cause != "":
		return min(longest, paced)
	case id == v.Leader || v.Leader == 0 || m.peers[id].failing:
		return min(longest, max(v.Election/4, paced))
	}
	return longest
}

func (m *Monitor) trialBytes(verdict Verdict) int {
	if verdict.Cause != SlowLinks {
		return TrialBytes
	}
	return max(TrialBytes, m.view.Reports[m.view.Leader].Load)
}

func (m *Monitor) proven(now time.Time, p *peer, verdict Verdict) bool {
	return now.Sub(p.trial.ended) <= WindowElections*m.view.Election && p.trial.bytes >= m.trialBytes(verdict)
}

// Answered takes the answer to a probe. report is nil if it has none.
func (m *Monitor) Answered(now time.Time, probe Probe, report *Report) {
	p := m.finish(now, probe)
	p.late <<= 1
	if p.meter.End(now) >= max(retransmission, m.view.Election/5) {
		p.late |= 1
	}
	p.report, p.failing = report, false
	if probe.Bytes > 0 {
		p.trial = trial{bytes: probe.Bytes, took: now.Sub(p.sent), ended: now}
	}
}

// Failed says that a probe got no answer, or that the witness could not vote.
func (m *Monitor) Failed(now time.Time, probe Probe) {
	p := m.finish(now, probe)
	p.failing = true
	if probe.To == m.view.Witness {
		p.rest = now.Add(m.view.Election)
	}
}

// finish limits large trials to a tenth of a link's time.
func (m *Monitor) finish(now time.Time, probe Probe) *peer {
	p := m.peers[probe.To]
	p.open = false
	if probe.Bytes > TrialBytes {
		p.rest = now.Add(9 * now.Sub(p.sent))
	}
	return p
}

// Challenge returns a verdict with a cause if this node must campaign now. For that, the verdict
// must also hold when only the links count that have passed a trial.
func (m *Monitor) Challenge(now time.Time) Verdict {
	v, verdict := m.view, m.view.Judge()
	if !m.due(verdict) {
		return Verdict{}
	}
	if v.Witness != 0 && !m.proven(now, m.peers[v.Witness], verdict) {
		return Verdict{}
	}
	v.Reports = m.gather(now, v.Reports[v.Self])
	links := v.Reports[v.Self].Links
	for _, id := range v.others(v.Self, v.Leader) {
		link := links[id]
		if p := m.peers[id]; !m.proven(now, p, verdict) {
			link.Peak = Never
		} else if p.trial.bytes > TrialBytes { // a leader sends up to twice as many copies
			link.Peak = max(link.Peak, 2*p.trial.took)
		}
		links[id] = link
	}
	verdict = v.Judge()
	if !m.due(verdict) {
		return Verdict{}
	}
	m.debt = 0
	return verdict
}
