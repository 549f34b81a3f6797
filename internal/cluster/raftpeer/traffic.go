package raftpeer

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/pkg/v3/contention"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/keelson-io/keelson/internal/base/jobs"
)

// heartbeats counts late heartbeats: as in etcd, those sent more than two intervals after the
// previous one to the same node. They indicate a slow disk or CPU on the leader.
type heartbeats struct {
	detector *contention.TimeoutDetector
	term     atomic.Uint64 // of the last one
	late     atomic.Int64
}

// observe looks at a message that is about to be sent.
func (h *heartbeats) observe(m *raftpb.Message) {
	if m.GetType() != raftpb.MsgHeartbeat {
		return
	}
	if h.term.Swap(m.GetTerm()) != m.GetTerm() { // another node may have led in between
		h.detector.Reset()
	}
	if inTime, _ := h.detector.Observe(m.GetTo()); !inTime {
		h.late.Add(1)
	}
}

// LateHeartbeats returns how many heartbeats this node has sent late.
func (ps *Peers) LateHeartbeats() int64 { return ps.heartbeats.late.Load() }

// pingInterval is how often the round-trip time is measured, as in etcd.
const pingInterval = 3 * time.Second

// traffic counts Raft messages and snapshots to and from one node, before compression and
// framing.
type traffic struct{ sent, received, failures atomic.Int64 }

// Traffic counts what this node and a peer have sent each other since the peer was added.
type Traffic struct {
	Sent, Received int64 // bytes
	Failures       int64 // how often something could not be sent
}

// Traffic returns the counters of each peer.
func (ps *Peers) Traffic() map[uint64]Traffic {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	all := make(map[uint64]Traffic, len(ps.traffic))
	for id, t := range ps.traffic {
		all[id] = Traffic{Sent: t.sent.Load(), Received: t.received.Load(), Failures: t.failures.Load()}
	}
	return all
}

// trafficOf returns the counters of node id.
func (ps *Peers) trafficOf(id uint64) *traffic {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	return ps.trafficWith(id)
}

// trafficWith is trafficOf for a caller that holds ps.mu.
func (ps *Peers) trafficWith(id uint64) *traffic {
	t := ps.traffic[id]
	if t == nil {
		t = &traffic{}
		ps.traffic[id] = t
	}
	return t
}

// failed counts a message that was not sent to node id, if that node is known.
func (ps *Peers) failed(id uint64) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if t := ps.traffic[id]; t != nil {
		t.failures.Add(1)
	}
}

// ping measures the round-trip time to p periodically, until p closes. That also reveals a dead connection before Raft needs it.
func (ps *Peers) ping(p *peer, q *queue) {
	for {
		pause := pingInterval / 10
		if q.conn.GetState() == connectivity.Ready { // otherwise the time would include connecting
			pause = pingInterval
			ctx, cancel := context.WithTimeout(p.ctx, sendTimeout)
			start := time.Now()
			err := q.conn.Invoke(ctx, pingMethod, new(wrapperspb.BytesValue), new(wrapperspb.BytesValue))
			cancel()
			if err == nil && q == &p.others {
				ps.opt.OnRoundTrip(p.id, time.Since(start))
			}
		}
		if !jobs.Sleep(p.ctx, pause) {
			return
		}
	}
}

// answerPing serves ping, Disks and Probe.
func (ps *Peers) answerPing(ctx context.Context, decode func(any) error) (any, error) {
	ping, node := new(wrapperspb.BytesValue), ps.local()
	if err := decode(ping); err != nil || node == nil {
		return new(wrapperspb.BytesValue), err
	}
	if len(ping.Value) == 0 {
		return wrapperspb.Bytes([]byte{byte(node.Disk())}), nil
	}
	report, err := ps.answerProbe(ctx, node, len(ping.Value))
	return wrapperspb.Bytes(report), err
}

// DiskState says how much free space a node's disk has.
type DiskState byte

// The states of a disk. Their values are part of the wire format.
const (
	DiskHasRoom DiskState = iota
	DiskFull              // only deletes and compaction fit
	DiskStuck             // a write has failed for lack of space: the node accepts no entries
)

// disksTimeout is how long Disks waits for an answer.
const disksTimeout = time.Second

// Disks returns the disk state of each peer that answers. A peer whose disk is stuck is sent
// no entries or snapshots until a later call finds that it has recovered.
func (ps *Peers) Disks(ctx context.Context) map[uint64]DiskState {
	ctx, cancel := context.WithTimeout(ctx, disksTimeout)
	defer cancel()
	ps.mu.Lock()
	peers := slices.Collect(maps.Values(ps.peers))
	ps.mu.Unlock()
	answers := make([]*wrapperspb.BytesValue, len(peers))
	var asking sync.WaitGroup
	for i, p := range peers {
		asking.Go(func() {
			answer := new(wrapperspb.BytesValue)
			if p.others.conn.Invoke(ctx, pingMethod, new(wrapperspb.BytesValue), answer) == nil {
				answers[i] = answer
			}
		})
	}
	asking.Wait()
	states := make(map[uint64]DiskState)
	for i, p := range peers {
		if answers[i] == nil {
			continue
		}
		state := DiskHasRoom // older versions do not report it
		if len(answers[i].Value) == 1 {
			state = DiskState(answers[i].Value[0])
		}
		states[p.id] = state
		p.stuck.Store(state == DiskStuck)
	}
	return states
}
