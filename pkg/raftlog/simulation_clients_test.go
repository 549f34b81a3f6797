package raftlog

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keelson-io/keelson/internal/cluster/roster"
	"github.com/keelson-io/keelson/internal/eventlog"
)

const simMaxMembers, simMaxHosts = 5, 12

func (w *world) startClients() {
	on := func(leader bool, request func(*host)) func() {
		return func() {
			if h := w.anyHost(leader); h != nil && h.loop.stalled <= w.now {
				h.do(func() { request(h) })
			}
		}
	}
	w.every(w.plan.writes, on(true, w.write))
	w.every(50*time.Millisecond, on(false, w.read))
	w.every(w.plan.transfers, on(true, w.moveLeader))
	w.every(w.plan.changes, on(true, w.changeMembers))
}

// write appends a batch, or sometimes a burst of them. A fault may hit any batch of a burst.
func (w *world) write(h *host) {
	if w.depth == 0 || w.healed || !w.chance(0.05) {
		w.writeValue(h, []byte("value"), pick(w, simTick, 4*simElection))
		return
	}
	n := pick(w, w.depth, 1+w.rnd.IntN(w.depth))
	w.burst(h, n)
	if w.chance(0.5) {
		fault := pick(w, w.anyFault(), w.depose, w.depose)
		h.after(pick(w, 0, w.upTo(time.Duration(n)*burstPause)), func() { fault(h) })
	}
}

// burstPause is enough for Send to return.
const burstPause = 300 * time.Microsecond

func (w *world) burst(h *host, n int) {
	if n > 0 && !w.healed {
		w.writeValue(h, []byte("value"), pick(w, simTick, 4*simElection))
		h.after(burstPause, func() { w.burst(h, n-1) })
	}
}

// writeValue appends a batch on the node's tip, unless its client is busy.
func (w *world) writeValue(h *host, value []byte, timeout time.Duration) {
	if !h.mayAppend() || w.plan.readOnly {
		return
	}
	head, key := h.tip(), fmt.Sprint("k", w.serial)
	b := &eventlog.Batch{ID: eventlog.NewBatchID(), Base: head.Position}
	b.Records = []eventlog.Record{{
		Seq: head.Seq + 1, Position: b.Position(), Kind: eventlog.KindPut, Revision: eventlog.Revision{Main: head.Revision + 1},
		Key: []byte(key), Value: value, CreateRevision: head.Revision + 1, Version: 1,
	}}
	h.append(b, timeout, func(err error) {
		w.logf("%d: write of %s: %v", h.id, key, err)
		switch {
		case err == nil:
			w.seen["write acknowledged"]++
			w.oracle.acknowledged = append(w.oracle.acknowledged, acknowledged{key, b.Position()})
		case errors.Is(err, eventlog.ErrUnknown):
			w.seen["write with unknown outcome"]++
		case errors.Is(err, ErrNotLeader), errors.Is(err, eventlog.ErrStale), errors.Is(err, context.Canceled):
			w.seen["write refused"]++
		default:
			h.must(err)
		}
	})
}

// read is a linearizable read. It must see all that any node had applied when it began.
func (w *world) read(h *host) {
	floor := w.oracle.position
	var got eventlog.Position
	h.call(4*simElection, func(ctx context.Context, l *Log) (err error) {
		got, err = l.Head(ctx)
		return err
	}, func(err error) {
		if err != nil {
			return
		}
		w.seen["read answered"]++
		w.logf("%d reads position %d", h.id, got)
		if got < floor {
			w.failf("stale read: node %d answers position %d, but %d was applied before the read began", h.id, got, floor)
		}
		w.oracle.read[h.id] = got
	})
}

func (w *world) moveLeader(h *host) {
	if w.healed {
		return
	}
	to := pick(w, h.log.Members().Members...).ID
	move := pick(w,
		func(ctx context.Context, l *Log) error { return l.MoveLeader(ctx, to) },
		func(ctx context.Context, l *Log) error { return l.HandOver(ctx) },
	)
	w.logf("%d hands over the leadership", h.id)
	h.call(2*simElection, move, func(err error) {
		if err == nil && !h.log.Status().Leads {
			w.seen["leadership moved"]++
		}
	})
}

// changeMembers asks for any change, also for one that the node must refuse. A new member
// starts once a node has applied its addition.
func (w *world) changeMembers(h *host) {
	if w.healed {
		return
	}
	members := h.log.Members()
	id := pick(w, members.Members...).ID
	what, change := "remove", func(ctx context.Context, l *Log) error { return l.RemoveMember(ctx, id, roster.Roster{}) }
	switch learners := members.ids(true); {
	case len(learners) > 0 && w.chance(0.6):
		id = learners[0]
		what, change = "promote", func(ctx context.Context, l *Log) error { return l.PromoteMember(ctx, id) }
	case w.chance(0.15):
		m := w.hosts[id-1].member()
		what, change = "update", func(ctx context.Context, l *Log) error { return l.publish(ctx, m) }
	case len(members.Members) < simMaxMembers && w.oracle.nextID() <= simMaxHosts && w.chance(0.5):
		if id = w.oracle.nextID(); id > uint64(len(w.hosts)) {
			w.newHost()
		}
		m := w.hosts[id-1].member()
		m.Learner = w.chance(0.6)
		what, change = "add", func(ctx context.Context, l *Log) error { return l.AddMember(ctx, m) }
	}
	w.logf("%d: %s %d", h.id, what, id)
	h.call(simElection, change, func(err error) { w.logf("%d: %s %d: %v", h.id, what, id, err) })
}
