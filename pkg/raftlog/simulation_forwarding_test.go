package raftlog

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/keelson-io/keelson/internal/cluster/ticket"
	"github.com/keelson-io/keelson/internal/eventlog"
)

// TestForwardingSimulation lets followers forward writes under every fault of the simulation. Requests and answers are
// also late or lost while the leader stays. Each write is an unconditional put that increments a counter, the revision,
// and returns the value of the put before it. So a write that is applied twice, or gets a wrong response, shows in the log.
func TestForwardingSimulation(t *testing.T) {
	seen := simulateSeeds(t, 16, func(w *world) { w.runForwarding(false) })
	for _, what := range []string{
		"answered by the leader", "answered by the log", "lost with its term", "lost by withdrawal", "expired ticket refused",
	} {
		if seen != nil && seen[what] == 0 {
			t.Errorf("no run reached %q", what)
		}
	}
}

// TestForwardingNeedsTheLog shows that the simulation can fail.
func TestForwardingNeedsTheLog(t *testing.T) {
	_, failure := runWorld(t, 1, false, func(w *world) { w.runForwarding(true) })
	if !strings.Contains(fmt.Sprint(failure), "is applied twice") {
		t.Errorf("with followers that resend blindly: %v", failure)
	}
}

// forwarding stands in for package forward on the followers, and for the store on the leader.
type forwarding struct {
	*world
	blind  bool // followers resend without asking the log
	writes []*forwardedWrite
	queues map[*process][]*attempt
}

// forwardedWrite is a client's request.
type forwardedWrite struct {
	key      string // also its value
	via      *host
	process  *process
	response *pb.PutResponse
	refused  bool // it was certainly not applied
}

// attempt is a write with one ticket.
type attempt struct {
	*forwardedWrite
	claim *ticket.Claim
	over  bool // the follower takes no answer from the leader any more
}

func (w *world) runForwarding(blind bool) {
	f := &forwarding{world: w, blind: blind, queues: map[*process][]*attempt{}}
	w.plan = w.drawPlan()
	if w.plan.size = pick(w, 2, 3, 3, 5); w.plan.size == 2 {
		w.plan.changes, w.share = time.Hour, share{latency: pick(w, time.Millisecond, 20*time.Millisecond)}
		w.foundWithWitness()
	} else {
		w.found()
	}
	w.startFaults()
	w.every(pick(w, simTick/2, 2*simTick), func() {
		if h := w.anyHost(false); h != nil && !w.healed {
			write := &forwardedWrite{key: fmt.Sprint("forwarded", len(f.writes)), via: h, process: h.process}
			f.writes = append(f.writes, write)
			h.do(func() { f.send(write) })
		}
	})
	w.runUntil(w.now+simFaulty/2, func() bool { return false })
	w.recover()
	if !w.runUntil(w.now+simRecovery, func() bool { return f.pending() == nil }) {
		w.failf("%s is never answered:%s", f.pending().key, w.describe())
	}
	w.wait(6 * time.Second) // for the last late request
	f.check()
}

// pending returns a write whose client still waits.
func (f *forwarding) pending() *forwardedWrite {
	for _, write := range f.writes {
		member := false
		if log := write.process.log; log != nil {
			_, member = f.oracle.members.Member(log.id)
		}
		if member && write.response == nil && !write.refused {
			return write
		}
	}
	return nil
}

func (f *forwarding) send(write *forwardedWrite) {
	h := write.via
	s := h.log.Status()
	switch {
	case s.Leads: // its own store would take it
		write.refused = true
		return
	case s.Leader == 0 || s.Leader > simMaxHosts:
		h.after(simTick, func() { f.send(write) })
		return
	}
	a, leader := &attempt{forwardedWrite: write, claim: h.log.Tickets().Issue(s.Term)}, f.hosts[s.Leader-1]
	f.logf("%d forwards %s with ticket %d of term %d", h.id, write.key, a.claim.Number, s.Term)
	f.transmit(h, leader, func() {
		f.queues[leader.process] = append(f.queues[leader.process], a)
		f.commit(leader)
	})
	h.after(f.scattered(10*simElection), func() { f.giveUp(a) }) // the link breaks, or another node leads
}

// transmit may deliver a request or an answer, at any later time, and to any later process of the host.
func (f *forwarding) transmit(from, to *host, arrive func()) {
	if !f.reaches(from, to.id) || !f.healed && f.chance(0.1) {
		return
	}
	delay := f.latency(from.id, to.id)
	if f.chance(0.1) {
		delay += f.scattered(4 * simElection)
	}
	f.after(delay, func() {
		if to.log != nil {
			to.do(arrive)
		}
	})
}

// commit appends the queued requests as one batch.
func (f *forwarding) commit(h *host) {
	attempts := f.queues[h.process]
	if len(attempts) == 0 {
		return
	}
	if !h.mayAppend() {
		h.after(10*time.Millisecond, func() { f.commit(h) })
		return
	}
	f.queues[h.process] = nil
	batch, responses := f.evaluate(h, attempts)
	h.append(batch, pick(f.world, simTick, 4*simElection), func(err error) {
		if errors.Is(err, ticket.ErrExpired) {
			f.seen["expired ticket refused"]++
		}
		if errors.Is(err, eventlog.ErrUnknown) {
			return
		}
		for i, a := range attempts {
			f.transmit(h, a.via, func() { f.answer(a, responses[i], err) })
		}
	})
}

func (f *forwarding) evaluate(h *host, attempts []*attempt) (*eventlog.Batch, []*pb.PutResponse) {
	head := h.tip()
	batch := &eventlog.Batch{ID: eventlog.NewBatchID(), Base: head.Position}
	var responses []*pb.PutResponse
	var previous []byte
	if last := h.client.lastRecord(); last != nil {
		previous = last.Value
	} else if head.Seq > 0 {
		values, err := h.log.behind.Values(context.Background(), []int64{head.Seq}, nil)
		h.must(err)
		previous = values[0]
	}
	for i, a := range attempts {
		seq, revision := head.Seq+int64(i)+1, head.Revision+int64(i)+1
		batch.Records = append(batch.Records, eventlog.Record{
			Seq: seq, Position: batch.Position(), Kind: eventlog.KindPut, Revision: eventlog.Revision{Main: revision},
			Key: []byte(a.key), Value: []byte(a.key), CreateRevision: revision, Version: 1,
		})
		response := &pb.PutResponse{Header: &pb.ResponseHeader{Revision: revision}}
		var references []ticket.Reference
		if seq > 1 {
			response.PrevKv = &mvccpb.KeyValue{Value: previous}
			references = []ticket.Reference{{Seq: seq - 1, KV: response.PrevKv}}
		}
		batch.Receipts = ticket.AppendReceipt(batch.Receipts, a.claim.Ticket, 1, response, references)
		responses, previous = append(responses, response), []byte(a.key)
	}
	return batch, responses
}

// answer takes the leader's answer. Its error means that nothing was done.
func (f *forwarding) answer(a *attempt, response *pb.PutResponse, err error) {
	if a.over || a.process.log == nil {
		return
	}
	a.over = true
	a.claim.Close()
	if err != nil {
		a.via.after(simTick, func() { f.send(a.forwardedWrite) })
		return
	}
	f.seen["answered by the leader"]++
	a.response = response
}

// giveUp stops waiting for the leader's answer, and asks the log.
func (f *forwarding) giveUp(a *attempt) {
	if a.over {
		return
	}
	a.over = true
	h := a.via
	if f.blind {
		f.send(a.forwardedWrite)
		return
	}
	response := new(pb.PutResponse)
	h.call(0, func(ctx context.Context, _ *Log) error { return a.claim.Await(ctx, response) }, func(err error) {
		a.claim.Close()
		f.logf("%d: the log says of %s: %v", h.id, a.key, err)
		switch {
		case err == nil:
			f.seen["answered by the log"]++
			a.response = response
		case errors.Is(err, ticket.ErrLost):
			f.seen[map[bool]string{true: "lost with its term", false: "lost by withdrawal"}[h.log.Status().Term > a.claim.Term]]++
			h.after(0, func() { f.send(a.forwardedWrite) })
		case h.log.check() == nil:
			f.failf("the outcome of %s is unknown, although node %d still has its log: %v", a.key, h.id, err)
		}
	})
}

// check compares every response with the log.
func (f *forwarding) check() {
	var longest []eventlog.Batch
	for _, h := range f.running() {
		batches, err := h.log.behind.Tail(context.Background(), 0, 1<<20)
		h.must(err)
		if len(batches) > len(longest) {
			longest = batches
		}
	}
	applied := map[string]*pb.PutResponse{}
	var previous []byte
	for _, b := range longest {
		for _, r := range b.Records {
			if applied[string(r.Key)] != nil && strings.HasPrefix(string(r.Key), "forwarded") {
				f.failf("%s is applied twice", r.Key)
			}
			applied[string(r.Key)] = &pb.PutResponse{Header: &pb.ResponseHeader{Revision: r.Revision.Main}, PrevKv: &mvccpb.KeyValue{Value: previous}}
			previous = r.Value
		}
	}
	for _, write := range f.writes {
		got, want := write.response, applied[write.key]
		if write.refused && want != nil {
			f.failf("%s was taken for lost, but the log has it: %v", write.key, want)
		}
		sameRevision := got.GetHeader().GetRevision() == want.GetHeader().GetRevision()
		sameValue := string(got.GetPrevKv().GetValue()) == string(want.GetPrevKv().GetValue())
		if got != nil && (!sameRevision || !sameValue) {
			f.failf("%s was answered with %v, but the log has %v", write.key, got, want)
		}
	}
}
