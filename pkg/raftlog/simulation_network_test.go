package raftlog

import (
	"bytes"
	"context"
	"slices"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// link is the way from one host to another.
type link struct {
	cut  time.Duration // until when messages are lost
	held time.Duration // until when they are delayed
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
	sender := from.process
	for again := true; again; again = !w.healed && w.chance(w.plan.duplicates) {
		w.after(w.latency(from.id, to), func() { w.deliver(from, sender, w.hosts[to-1], data) })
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
	if !w.reaches(from, to.id) || !from.log.applied.mu.TryLock() {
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
