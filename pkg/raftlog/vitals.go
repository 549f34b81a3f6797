package raftlog

import (
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/keelson-io/keelson/internal/base/latency"
	"github.com/keelson-io/keelson/internal/cluster/slowleader"
)

// vitals are a node's measurements of itself.
type vitals struct {
	syncs    latency.Meter                       // writes of the WAL
	values   latency.Meter                       // reads of the database, for which a write may wait
	hangs    atomic.Bool                         // a write to the database
	takeover atomic.Pointer[slowleader.Takeover] // the last one that this node has tried
	view     atomic.Pointer[slowleader.View]     // of the last tick

	// These belong to the loop.
	hang   hang
	writes *writeMeter // of the present term
}

// writeMeter times entries from their arrival until they are applied, one at a time.
type writeMeter struct {
	latency.Meter
	last  uint64 // the newest entry
	timed uint64 // 0 if all are applied
	sizes [4]int // of the newest writes
}

func (w *writeMeter) received(entries []*raftpb.Entry) {
	if len(entries) == 0 {
		return
	}
	w.last = entries[len(entries)-1].GetIndex()
	copy(w.sizes[1:], w.sizes[:])
	w.sizes[0] = dataBytes(entries)
}

func (w *writeMeter) applied(now func() time.Time, index uint64) {
	if w.timed != 0 && index >= w.timed {
		w.End(now())
		w.timed = 0
	}
	if w.timed == 0 && index < w.last {
		w.Begin(now())
		w.timed = w.last
	}
}

// The least and the most election timeouts that a write to the database may take. No client waits for it.
const hangElections, maxHangElections = 10, 30

// hang tells a database that hangs from a slow one. Its numbers are ticks.
type hang struct {
	write          uint64 // in flight; 0 if there is none
	ticks, slowest int    // of that write, and of those that have finished
}

// tick reports whether write hangs. A disk that was slow before gets more time, or slow nodes would
// pass the leadership around.
func (h *hang) tick(write uint64, election int) bool {
	if write == 0 || write != h.write {
		*h = hang{write: write, slowest: max(h.slowest, h.ticks)}
	}
	h.ticks++
	return h.ticks >= min(max(hangElections*election, 2*h.slowest), maxHangElections*election)
}

// measure returns the node's report. The loop calls it once in a tick.
func (n *node) measure(now time.Time) slowleader.Report {
	v, s := &n.vitals, n.raw.BasicStatus()
	v.hangs.Store(v.hang.tick(n.writing(), int(n.election/n.tick)))
	r := slowleader.Report{
		Term: s.GetTerm(), Committed: s.GetCommit(),
		Disk: v.syncs.Read(now), Write: v.writes.Read(now), Load: slices.Max(v.writes.sizes[:]),
	}
	// A list may read for a while on a healthy disk.
	r.Disk.Age = max(r.Disk.Age, v.values.Read(now).Age-n.election/2)
	if v.hangs.Load() || n.receiving() {
		r.Disk.Age = slowleader.Never
	}
	if n.stuck() { // it must not lead, but internal/cluster moves the leadership off a full disk
		r.Disk.Peak = slowleader.Never
	}
	if link := n.witness.link.Load(); link != nil {
		r.Pinned = link.proxy.Alone()
	}
	return r
}

// Vitals returns the node's measurements of its disk, its pending writes and its links.
func (l *Log) Vitals() slowleader.Vitals {
	view := l.node.vitals.view.Load()
	r := view.Reports[l.id]
	v := slowleader.Vitals{
		Disk: l.node.vitals.syncs.Read(l.node.now()), Write: r.Write, Links: r.Links, Lossy: view.Lossy, Successors: view.Successors(),
		Flowing: view.Flowing(), LeaderCommitted: view.Reports[view.Leader].Committed,
		ReceivedBytes: l.snapshots.received.Load(), SnapshotBytes: l.snapshots.expected.Load(),
	}
	if s, t := l.Status(), l.node.vitals.takeover.Load(); t != nil && s.Leads && s.Term == t.Term {
		v.Takeover = t
	}
	return v
}

// Stalled reports whether a write to the Raft log or the database hangs, although the disk has space.
func (l *Log) Stalled() bool {
	logHangs := l.Vitals().Disk.Age >= slowleader.StallElections*l.node.election && !l.stuck()
	return logHangs || l.node.vitals.hangs.Load()
}

// whyBehind explains why this node has not applied an entry that the leader has confirmed.
func (l *Log) whyBehind() error {
	v := l.Vitals()
	switch {
	case l.stuck():
		return errStuck
	case l.Stalled():
		return fmt.Errorf("%w: its disk does not respond", errBehind)
	case v.SnapshotBytes > 0:
		return fmt.Errorf("%w: it is receiving a snapshot", errBehind)
	case v.Disk.Worst() >= l.node.election:
		return fmt.Errorf("%w: its disk takes %v to sync", errBehind, v.Disk.Worst().Round(l.node.tick))
	}
	return fmt.Errorf("%w: it is catching up, or its link to the leader is slow or drops large packets", errBehind)
}
