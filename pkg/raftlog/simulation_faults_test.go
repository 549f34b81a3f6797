package raftlog

import (
	"context"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3"
)

// plan is the character of one run. Runs that differ find more than runs that all have
// every fault at the same rate.
type plan struct {
	size      int           // of the cluster at first
	markEvery uint64        // Options.SnapshotCount
	election  time.Duration // 0 is simElection

	latency, syncTime      time.Duration // at most, without a fault
	loss, duplicates, late float64       // shares of the messages

	// The mean time between two.
	faults, writes, changes, transfers, checkpoints time.Duration

	ambushes [moments]float64 // how likely a fault is at each kind of moment

	readOnly bool // a scenario has paused the writes
}

// moment is a step of a node after which a fault is most likely to do harm. Faults at
// random times would rarely hit these few milliseconds.
type moment int

const (
	campaigns moment = iota
	wins
	writesChange
	appliesChange
	receivesSnapshot
	moments
)

func (w *world) drawPlan() plan {
	const ms = time.Millisecond
	p := plan{
		size: pick(w, 1, 2, 2, 3, 3, 3, 3, 5), markEvery: pick[uint64](w, 1, 3, 10, 1000),
		latency: pick(w, ms, 5*ms, 30*ms), syncTime: pick(w, ms, 10*ms, 50*ms),
		loss: pick(w, 0, 0.01, 0.1), duplicates: pick(w, 0, 0.05), late: pick(w, 0, 0.01, 0.1),
		faults: pick(w, 500*ms, 1500*ms, 4000*ms), writes: pick(w, 50*ms, 200*ms, 1000*ms),
		changes: pick(w, 200*ms, 1000*ms, time.Hour), transfers: pick(w, 500*ms, 3000*ms, time.Hour),
		checkpoints: pick(w, 500*ms, 3000*ms),
	}
	for at := range p.ambushes {
		p.ambushes[at] = pick(w, 0, 0.2, 0.6)
	}
	return p
}

// anyFault draws one of the things that can happen to a running host.
func (w *world) anyFault() func(*host) {
	return pick(w,
		w.cutPower, w.cutPower, w.kill, w.stallDisk, w.stallApply, w.pause, w.stallThenCutPower,
		w.isolate, w.cutLinks, w.holdLinks, w.mistakeForGone,
	)
}

func (w *world) startFaults() {
	w.every(w.plan.faults, func() {
		if h := w.anyHost(w.chance(0.5)); h != nil && !w.healed {
			w.anyFault()(h)
		}
	})
	w.every(w.plan.checkpoints, func() {
		if h := w.anyHost(false); h != nil {
			h.do(func() { w.maintain(h) })
		}
	})
}

// ambush may aim a fault at a host that has reached a moment.
func (w *world) ambush(h *host, at moment) {
	if w.healed || !w.chance(w.plan.ambushes[at]) {
		return
	}
	fault := w.anyFault()
	if w.chance(0.3) {
		fault = w.stallThenCutPower
	}
	h.after(pick(w, 0, w.upTo(w.plan.latency)), func() { fault(h) })
}

// anyHost returns a running host, one that believes it leads if leader is set; nil if
// there is none.
func (w *world) anyHost(leader bool) *host {
	var hosts []*host
	for _, h := range w.running() {
		if !leader || h.state == raft.StateLeader {
			hosts = append(hosts, h)
		}
	}
	if len(hosts) == 0 {
		return nil
	}
	return pick(w, hosts...)
}

// faultEnd draws when a fault ends: often after an election timeout or more.
func (w *world) faultEnd() time.Duration {
	return w.now + w.upTo(pick(w, simTick, simElection, 6*simElection))
}

func (w *world) cutPower(h *host) {
	h.crash(true)
	w.after(w.faultEnd()-w.now, h.start)
}

func (w *world) kill(h *host) {
	h.crash(false)
	w.after(w.faultEnd()-w.now, h.start)
}

func (w *world) stallDisk(h *host) {
	h.disk.stalled = w.faultEnd()
	w.logf("%d: the disk stalls until %v", h.id, h.disk.stalled)
}

func (w *world) stallApply(h *host) {
	h.apply.stalled = w.faultEnd()
	w.logf("%d applies nothing until %v", h.id, h.apply.stalled)
}

func (w *world) pause(h *host) {
	until := w.faultEnd()
	h.loop.stalled, h.disk.stalled, h.apply.stalled = until, until, until
	w.logf("%d is paused until %v", h.id, until)
}

// stallThenCutPower lets a node act for a few round trips on state that never reaches its
// disk.
func (w *world) stallThenCutPower(h *host) {
	d := w.upTo(3*w.plan.latency + 2*w.plan.syncTime)
	h.disk.stalled = w.now + d + 1
	w.logf("%d: the disk stalls", h.id)
	h.after(d, func() { w.cutPower(h) })
}

func (w *world) isolate(h *host) { w.isolateUntil(h, w.faultEnd()) }

// depose isolates a leader for about as long as the others need to elect another.
func (w *world) depose(h *host) { w.isolateUntil(h, w.now+2*simElection+w.upTo(simElection)) }

func (w *world) isolateUntil(h *host, until time.Duration) {
	for _, other := range w.hosts {
		w.link(h.id, other.id).cut, w.link(other.id, h.id).cut = until, until
	}
	w.logf("%d is isolated until %v", h.id, until)
}

// cutLinks splits the hosts in two, or cuts links in one direction at random.
func (w *world) cutLinks(*host) {
	until, side, split := w.faultEnd(), w.rnd.Uint64(), w.chance(0.5)
	for _, a := range w.hosts {
		for _, b := range w.hosts {
			if a != b && (split && side>>a.id&1 != side>>b.id&1 || !split && w.chance(0.3)) {
				w.link(a.id, b.id).cut = until
				w.logf("%d->%d is cut until %v", a.id, b.id, until)
			}
		}
	}
}

func (w *world) holdLinks(h *host) {
	until := w.faultEnd()
	for _, other := range w.hosts {
		from, to := h.id, other.id
		if w.chance(0.5) {
			from, to = to, from
		}
		w.link(from, to).held = until
		w.logf("%d->%d is held until %v", from, to, until)
	}
}

// mistakeForGone makes the other nodes believe that a running process has ended, as a
// firewall that rejects connections does.
func (w *world) mistakeForGone(h *host) {
	w.logf("%d seems to be gone", h.id)
	w.refuseConnections(h)
}

// maintain does what a node does in the background: it writes to the database, makes that
// durable, and drops entries from memory.
func (w *world) maintain(h *host) {
	w.logf("%d flushes", h.id)
	h.must(h.log.flush(context.Background()))
	if w.chance(0.7) {
		w.logf("%d checkpoints", h.id)
		h.must(h.log.local.Checkpoint(context.Background()))
	}
	synctest.Wait()
	if w.chance(0.3) {
		h.log.snapshots.sent.Store(nil) // afterSnapshot has passed
		h.log.node.forgetKnown(h.log.Status().Applied)
	}
}

// heal ends all faults. Those with an end in the future last a few seconds at most.
func (w *world) heal() {
	w.logf("the faults end")
	w.healed = true
	clear(w.links)
}
