package raftlog

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/pipeline"
)

// simDepths has the depth of the clients' pipelines for each seed in turn. With 0 they call Append.
var simDepths = []int{pipelineDepth, 0, 2, pipelineDepth, 0, 4, 8}

// client appends to a node as a store does.
type client struct {
	pipeline pipeline.Log
	sent     []provisional // oldest first
	sending  bool          // an Append or a Send is running
	awaiting bool
	broken   error // why the client rewinds soon; until then it still sends
}

// provisional is a batch that Send has accepted.
type provisional struct {
	*eventlog.Batch
	depth int // its place in the pipeline when it was sent, from 1
	then  func(error)
}

func (c *client) lastRecord() *eventlog.Record {
	if len(c.sent) == 0 {
		return nil
	}
	records := c.sent[len(c.sent)-1].Records
	return &records[len(records)-1]
}

func (h *host) appending() bool { return h.client.sending || len(h.client.sent) > 0 }

func (h *host) mayAppend() bool { return !h.client.sending && len(h.client.sent) < max(1, h.w.depth) }

// tip returns the head on which the next batch is built.
func (h *host) tip() eventlog.Head {
	if r := h.client.lastRecord(); r != nil {
		return eventlog.Head{Position: r.Position, Seq: r.Seq, Revision: r.Revision.Main}
	}
	return h.log.behind.Now()
}

// append appends b, which is built on the tip. then gets nil once b is durable, an ErrUnknown, or why it will never be stored.
func (h *host) append(b *eventlog.Batch, timeout time.Duration, then func(error)) {
	c, oracle := &h.client, &h.w.oracle
	p := provisional{Batch: b, depth: len(c.sent) + 1, then: func(err error) {
		if certain := errors.Is(err, pipeline.ErrDropped) || !errors.Is(err, eventlog.ErrUnknown); err != nil && certain {
			oracle.refused[b.ID] = err
		}
		then(err)
	}}
	c.sending = true
	if h.w.depth == 0 {
		h.call(timeout, func(ctx context.Context, l *Log) error { return l.Append(ctx, b) }, func(err error) {
			c.sending = false
			p.then(err)
		})
		return
	}
	if c.pipeline == nil {
		c.pipeline = h.log.Pipeline()
	}
	if n := len(c.sent); n > 0 {
		oracle.builtOn[b.ID] = c.sent[n-1].ID
	}
	h.call(timeout, func(ctx context.Context, _ *Log) error { return c.pipeline.Send(ctx, b) }, func(err error) {
		c.sending = false
		if err != nil {
			p.then(err)
			return
		}
		c.sent = append(c.sent, p)
		h.awaitOldest()
	})
}

// awaitOldest awaits the provisional batches in order. After a timeout it usually asks again.
func (h *host) awaitOldest() {
	w, c := h.w, &h.client
	if c.awaiting || c.broken != nil || len(c.sent) == 0 {
		return
	}
	c.awaiting = true
	p := c.sent[0]
	await := func(ctx context.Context, _ *Log) error { return c.pipeline.Await(ctx, p.Batch) }
	h.call(pick(w, simTick, 4*simElection), await, func(err error) {
		c.awaiting = false
		switch dropped := errors.Is(err, pipeline.ErrDropped); {
		case err == nil:
			c.sent = c.sent[1:]
			p.then(nil)
		case !dropped && !errors.Is(err, eventlog.ErrUnknown):
			h.must(err)
		case dropped || h.log.check() != nil || !w.healed && w.chance(0.05):
			if dropped && p.depth > 1 {
				w.seen["pipeline partly kept"]++
			}
			c.broken = err
			h.after(w.scattered(simTick), h.rewind)
		}
		h.awaitOldest()
	})
}

// rewind gives all provisional batches the fate of the oldest one.
func (h *host) rewind() {
	c := &h.client
	if c.sending {
		h.after(10*time.Millisecond, h.rewind)
		return
	}
	c.pipeline.Rewind()
	for _, p := range c.sent {
		if errors.Is(c.broken, pipeline.ErrDropped) {
			h.w.seen[fmt.Sprint("dropped at depth ", p.depth)]++
		}
		p.then(c.broken)
	}
	c.sent, c.broken = nil, nil
}

// playPipeline runs play on three healthy nodes whose only writes are its own, and then checks their data. a leads.
func playPipeline(t *testing.T, play func(w *world, a, b, c *host)) {
	t.Helper()
	w, failure := runWorld(t, 1, true, func(w *world) {
		const ms = time.Millisecond
		w.plan = plan{size: 3, markEvery: 1000, latency: 5 * ms, syncTime: ms, writes: forever, changes: forever, transfers: forever}
		w.healed, w.depth = true, pipelineDepth
		w.found()
		w.await("a leader", func() bool { return w.anyHost(true) != nil })
		w.wait(simTick)
		a := w.anyHost(true)
		others := w.hostsExcept(a)
		play(w, a, others[0], others[1])
		w.wait(simElection)
		w.checkData()
	})
	if failure != nil {
		t.Errorf("at %v: %v", w.now, failure)
	}
}

// put sends one batch, and gives Send the time to return.
func (w *world) put(h *host) {
	if !h.mayAppend() {
		w.failf("the client of node %d is busy", h.id)
	}
	h.do(func() { w.writeValue(h, []byte("value"), 0) })
	w.wait(time.Millisecond)
}

func (w *world) expectWrites(acknowledged, refused int) {
	w.wait(simElection)
	w.checkData()
	if len(w.oracle.acknowledged) != acknowledged || len(w.oracle.refused) != refused {
		w.failf("acknowledged: %v; refused: %v; want %d and %d", w.oracle.acknowledged, w.oracle.refused, acknowledged, refused)
	}
}

// TestPipelineOfLeaderThatLags: b leads before it has applied a's batch, so its first batch is stale. Its second one has the
// position and the seq that follow a's batch.
func TestPipelineOfLeaderThatLags(t *testing.T) {
	playPipeline(t, func(w *world, a, b, _ *host) {
		b.apply.stalled = w.now + 3*simTick
		w.put(a)
		w.await("the commit", func() bool { return len(w.oracle.acknowledged) == 1 })
		w.transfer(a, b)
		w.put(b)
		w.put(b)
		if len(b.client.sent) == 0 || b.log.behind.Head() != 0 {
			w.failf("node %d has not sent a batch on an old head", b.id)
		}
		w.expectWrites(1, 2)
		w.put(b)
		w.expectWrites(2, 2)
	})
}

// TestPipelineOfLeaderThatReturns: a leads again, and does not know yet that its provisional batch was replaced.
func TestPipelineOfLeaderThatReturns(t *testing.T) {
	playPipeline(t, func(w *world, a, b, c *host) {
		w.cut(a, b)
		w.cut(a, c)
		w.put(a)
		a.apply.stalled = w.now + 10*simElection
		w.await("another leader", func() bool { return w.newestLeader() != nil && w.newestLeader() != a })
		other := w.newestLeader()
		w.wait(simTick)
		w.put(other)
		clear(w.links)
		w.await("the replacement", func() bool { return a.log.LastIndex() == other.log.LastIndex() && a.state == raft.StateFollower })
		w.wait(a.apply.stalled - w.now - 2*simTick)
		w.transfer(other, a)
		if len(a.client.sent) != 1 || a.client.broken != nil {
			w.failf("node %d knows the fate of its batch", a.id)
		}
		w.put(a)
		w.expectWrites(1, 2)
		w.put(a)
		w.expectWrites(2, 2)
	})
}

// TestTailBesideBusyPipeline: the backup reads while the store always has provisional batches. Tail waits only for earlier ones.
func TestTailBesideBusyPipeline(t *testing.T) {
	playPipeline(t, func(w *world, a, _, _ *host) {
		w.put(a)
		w.put(a)
		var batches []eventlog.Batch
		answered, sent := false, a.tip().Position
		a.do(func() {
			a.call(0, func(ctx context.Context, l *Log) (err error) {
				batches, err = l.Tail(ctx, 0, 1000)
				return err
			}, func(err error) {
				a.must(err)
				answered = true
			})
		})
		for start := w.now; !answered; w.put(a) {
			if len(a.client.sent) == 0 || w.now > start+simTick {
				w.failf("Tail has not returned after %v, with %d provisional batches", w.now-start, len(a.client.sent))
			}
		}
		if len(batches) < int(sent) {
			w.failf("Tail returns %d batches, but %d were sent before", len(batches), sent)
		}
	})
}
