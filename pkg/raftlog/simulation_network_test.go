package raftlog

import (
	"bytes"
	"context"
	"slices"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/keelson-io/keelson/internal/cluster/slowleader"
)

// link is the way from one host to another.
type link struct {
	cut  time.Duration // until when messages are lost
	held time.Duration // until when they are delayed

	entries, others, answers connection // answers is the way back of entries
}

func (w *world) link(from, to uint64) *link {
	key := [2]uint64{from, to}
	if w.links[key] == nil {
		w.links[key] = &link{}
	}
	return w.links[key]
}

// latency draws how long a message takes.
func (w *world) latency(from, to uint64) time.Duration {
	d := max(0, w.link(from, to).held-w.now) + w.upTo(w.plan.latency)
	if !w.healed && w.chance(w.plan.late) {
		d += w.scattered(5 * time.Second)
	}
	return d
}

// send does with a message what Peers and the network may do.
func (w *world) send(from *host, m *raftpb.Message) {
	to := m.GetTo()
	if m.GetType() == raftpb.MsgSnap {
		from.after(w.upTo(simTick), func() { w.sendSnapshot(from, w.hosts[to-1]) })
		return
	}
	if !w.reaches(from, to) || !w.healed && w.chance(w.plan.loss) {
		if w.tracing {
			w.logf("lost: %s", describeMessage(m))
		}
		if w.chance(0.5) {
			from.log.Unreachable(to)
		}
		return
	}
	data, err := proto.Marshal(m)
	from.must(err)
	sender, c := from.process, &w.link(from.id, to).others
	if m.GetType() == raftpb.MsgApp {
		c = &w.link(from.id, to).entries
	}
	for again := true; again; again = !w.healed && w.chance(w.plan.duplicates) {
		if d, ok := w.transit(from, w.hosts[to-1], c, len(data)); ok {
			w.after(d, func() { w.deliver(from, sender, w.hosts[to-1], data) })
		}
	}
}

func (w *world) reaches(from *host, to uint64) bool {
	return from.peers[to] && w.link(from.id, to).cut <= w.now && w.hosts[to-1].log != nil
}

func (w *world) deliver(from *host, sender *process, to *host, data []byte) {
	if to.log == nil || sender.log == nil && w.chance(0.5) { // it may not have left the sender
		return
	}
	if to.loop.stalled > w.now {
		w.after(to.loop.stalled-w.now, func() { w.deliver(from, sender, to, data) })
		return
	}
	if slices.Contains(to.log.Members().Removed, from.id) {
		if sender.log != nil && w.link(to.id, from.id).cut <= w.now {
			from.after(w.latency(to.id, from.id), func() {
				if from.log.refusedBy(to.id) {
					from.exit()
				}
			})
		}
		return
	}
	to.peers[from.id] = true // Peers.learn
	m := new(raftpb.Message)
	to.must(proto.Unmarshal(data, m))
	if w.tracing {
		w.logf("%s", describeMessage(m))
	}
	to.do(func() { to.must(to.log.Step(m)) })
}

// sendSnapshot copies the database of one host to another, and tells the sender how that
// ended. It runs within from.do.
func (w *world) sendSnapshot(from, to *host) {
	sender := from.process
	report := func(received bool) {
		w.logf("%d->%d snapshot received: %v", from.id, to.id, received)
		if sender.log != nil {
			from.after(w.upTo(simTick), func() { from.log.ReportSnapshot(to.id, received) })
		}
	}
	// While an entry is being applied the sender would block on a mutex, which synctest
	// cannot wait for.
	if !w.reaches(from, to.id) || from.ailment.dropsSent || to.ailment.dropsReceived || !from.log.applied.mu.TryLock() {
		report(false)
		return
	}
	from.log.applied.mu.Unlock()
	var data bytes.Buffer
	from.must(from.log.WriteSnapshot(context.Background(), &data))
	synctest.Wait()
	w.after(w.latency(from.id, to.id), func() {
		if to.log == nil {
			report(false)
			return
		}
		var ended bool
		var await func()
		receiver := to.process
		await = func() { // a crash of the receiver breaks the stream
			if !ended && receiver.log == nil {
				report(false)
			} else if !ended {
				w.after(simTick, await)
			}
		}
		w.after(simTick, await)
		to.do(func() {
			to.call(0, func(ctx context.Context, l *Log) error { return l.ReadSnapshot(ctx, &data) }, func(err error) {
				ended = true
				report(err == nil)
			})
			w.ambush(to, receivesSnapshot)
		})
	})
}

// refuseConnections lets the other nodes notice that the process on h has ended.
func (w *world) refuseConnections(h *host) {
	for _, other := range w.running() {
		if w.link(other.id, h.id).cut <= w.now {
			other.after(w.latency(h.id, other.id), func() { other.log.leaderGone(h.id) })
		}
	}
}

const (
	simMTU        = 1400
	simQueue      = 200 * time.Millisecond // of a router: how long one connection delays another
	simRetransmit = 200 * time.Millisecond // TCP's first timeout
	simReset      = 2 * time.Second        // after which a stuck connection is closed
)

// connection is one direction of a TCP connection.
type connection struct {
	last  time.Duration // when its newest message arrives
	stuck time.Duration // until when it delivers nothing
}

// transit returns how long a message takes on c, given the ailments of both hosts; false if it is lost.
func (w *world) transit(from, to *host, c *connection, size int) (time.Duration, bool) {
	d := w.latency(from.id, to.id)
	if !w.ordered {
		return d, true
	}
	if drops := from.ailment.dropsSent || to.ailment.dropsReceived; drops && size > simMTU && c.stuck <= w.now {
		c.stuck = w.now + simReset
	}
	if c.stuck > w.now {
		return 0, false
	}
	d += from.ailment.delay + to.ailment.delay + max(from.transfer(&from.sending, size), to.transfer(&to.receiving, size))
	for timeout := simRetransmit; w.chance(max(from.ailment.loss, to.ailment.loss)); timeout *= 2 {
		d += timeout
	}
	c.last = max(c.last, w.now+d)
	return c.last - w.now, true
}

// transfer returns how long a message waits for one direction of the host's link, which is in use
// until busy. A small message waits only in the router, or behind others on its connection.
func (h *host) transfer(busy *time.Duration, size int) time.Duration {
	if h.ailment.bytesPerSecond == 0 {
		return 0
	}
	*busy = max(*busy, h.w.now) + time.Duration(size)*time.Second/time.Duration(h.ailment.bytesPerSecond)
	if size < 300 {
		return min(*busy-h.w.now, simQueue)
	}
	return *busy - h.w.now
}

// carry delivers something other than a Raft message. It calls arrive within to.do, or else lost.
func (w *world) carry(from, to *host, c *connection, size int, arrive, lost func()) {
	d, ok := w.transit(from, to, c, size)
	if !ok || !w.reaches(from, to.id) {
		w.after(max(simTick, c.stuck-w.now), lost)
		return
	}
	var deliver func()
	deliver = func() {
		switch {
		case to.log == nil:
			lost()
		case to.loop.stalled > w.now:
			w.after(to.loop.stalled-w.now, deliver)
		default:
			to.do(arrive)
		}
	}
	w.after(d, deliver)
}

// probe stands in for node.serveProbes.
func (h *host) probe(p slowleader.Probe) {
	w, n, asker, answered := h.w, h.log.node, h.process, false
	answer := func(report *slowleader.Report, err error) {
		if !answered && asker.log != nil {
			answered = true
			h.do(func() { n.answerProbe(p, report, err) })
		}
	}
	lost := func() { answer(nil, context.DeadlineExceeded) }
	w.after(slowleader.StallElections*n.election, lost)
	if p.Bytes > 0 {
		w.logf("%d->%d trial of %d bytes: %+v", h.id, p.To, p.Bytes, n.monitor.View().Judge())
	}
	if p.To > simMaxHosts || w.withoutProbes { // to the witness, or as through a Transport without probes
		w.after(max(0, h.access.held-w.now)+w.upTo(2*w.share.latency), func() { answer(n.probe(context.Background(), p)) })
		return
	}
	to, link := w.hosts[p.To-1], w.link(h.id, p.To)
	w.carry(h, to, &link.entries, 50+p.Bytes, func() {
		report := localNode{to.log}.Report()
		w.carry(to, h, &link.answers, 250+min(p.Bytes, slowleader.TrialBytes), func() { answer(report, nil) }, lost)
	}, lost)
}
