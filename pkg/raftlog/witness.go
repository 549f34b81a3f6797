package raftlog

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/keelson-io/keelson/internal/cluster/witness"
)

// This file connects a node's loop to the proxy of package witness, which has the protocol and
// its rules. witnessmember.go adds and removes the witness.

// witnessElections is how many election timeouts a read of the witness may take.
const witnessElections = 5

// witnessing is what a node needs to use a witness.
type witnessing struct {
	cluster  uint64
	open     func(location string) witness.Bucket
	requests *mailbox[witnessRequest]
	link     atomic.Pointer[witnessLink] // nil while Raft's configuration has no witness

	synced func() witness.Entry // the simulation replaces it, and sets omit, to break a rule
	omit   int
}

// witnessLink is a node's connection to one witness.
type witnessLink struct {
	witness.Member
	store *witness.Store
	proxy *witness.Proxy // belongs to the loop

	pinned, alone atomic.Bool           // as the proxy reports them
	problem       atomic.Pointer[error] // of the last access; nil if it succeeded
}

type witnessRequest struct {
	*witness.Request
	link *witnessLink
}

func (r witnessRequest) perform(ctx context.Context) (witness.Record, error) {
	if r.Swap != nil {
		return witness.Record{}, r.link.store.Swap(ctx, *r.Swap)
	}
	return r.link.store.Read(ctx)
}

// useWitness follows a change of Raft's configuration; m is nil if that has no witness. It
// belongs to the loop.
func (n *node) useWitness(m *witness.Member) {
	w := &n.witness
	if m == nil {
		w.link.Store(nil)
	} else if !n.isWitness(m.ID) {
		w.link.Store(&witnessLink{
			Member: *m, store: witness.NewStore(w.open(m.Location), w.cluster, m.ID),
			proxy: witness.NewProxy(witness.Config{
				Node: n.status.Load().ID, Witness: m.ID, ElectionTicks: int(n.election / n.tick), Leaving: n.holdsOwnRemoval, Omit: w.omit,
			}),
		})
	}
}

// isWitness reports whether voter id is the witness. Any goroutine may call it.
func (n *node) isWitness(id uint64) bool {
	link := n.witness.link.Load()
	return link != nil && link.ID == id
}

// pinned reports whether this node leads with the witness instead of its peer. Any goroutine may
// call it.
func (n *node) pinned() bool {
	link := n.witness.link.Load()
	return link != nil && link.pinned.Load()
}

// peer returns the other voting node of a cluster with a witness, or 0. Any goroutine may call it.
func (n *node) peer() uint64 {
	for _, id := range n.voters() {
		if id != n.status.Load().ID {
			return id
		}
	}
	return 0
}

// sendToWitness hands m to the proxy. The witness stores no entries. Any goroutine may call it.
func (n *node) sendToWitness(m *raftpb.Message) {
	if m.GetType() == raftpb.MsgApp || m.GetType() == raftpb.MsgSnap {
		return
	}
	n.inputs.put(func(*raft.RawNode) {
		if n.isWitness(m.GetTo()) {
			n.witness.link.Load().proxy.Step(m)
		}
	})
}

// lastSynced returns the last entry of the WAL: memory gets entries only after their fsync.
func (d *disk) lastSynced() witness.Entry {
	index, _ := d.mem.LastIndex() // it cannot fail
	term, _ := d.mem.Term(index)  // 0 if the entry was replaced just now, which counts for no leader
	return witness.Entry{Term: term, Index: index}
}

// witnessView belongs to the loop. It takes the peer from Raft's configuration, which the members
// follow a moment later.
func (n *node) witnessView() witness.View {
	s := n.raw.BasicStatus()
	v := witness.View{Term: s.GetTerm(), Leader: s.Lead, Synced: n.witness.synced()}
	n.raw.WithProgress(func(id uint64, typ raft.ProgressType, p tracker.Progress) {
		if typ == raft.ProgressTypePeer && id != s.ID && !n.isWitness(id) {
			v.Peer, v.Match = id, p.Match
		}
	})
	return v
}

// tickWitness reports whether Raft's clock must stand still, because an election waits for the
// witness. It belongs to the loop.
func (n *node) tickWitness() (wait bool) {
	link := n.witness.link.Load()
	if link == nil {
		return false
	}
	link.proxy.Tick(n.witnessView())
	return link.proxy.Voting()
}

// consultWitness does what the proxy wants done, and reports whether Raft got a response. It
// belongs to the loop.
func (n *node) consultWitness() bool {
	link := n.witness.link.Load()
	if link == nil {
		return false
	}
	v := n.witnessView()
	responses, request := link.proxy.Ready(v)
	if request != nil {
		n.witness.requests.put(witnessRequest{request, link})
	}
	for _, m := range responses {
		_ = n.raw.Step(m) // the witness is a voter, so Raft takes its responses
	}
	link.alone.Store(link.proxy.Alone())
	if pinned := link.proxy.Pinned(); link.pinned.Swap(pinned) != pinned && pinned {
		n.logger.WithField("witness", link.Location).
			Warn("this node runs alone with the witness: new writes have one copy, and there is no failover until the other node is back")
	}
	return len(responses) > 0
}

// holdsOwnRemoval reports whether the log has an unapplied entry that removes this node. It
// belongs to the loop.
func (n *node) holdsOwnRemoval() bool {
	s := n.raw.BasicStatus()
	last := min(n.disk.change.Load(), n.disk.lastSynced().Index)
	if last <= s.Applied {
		return false
	}
	entries, err := n.disk.mem.Entries(s.Applied+1, last+1, math.MaxUint64)
	return err != nil || slices.ContainsFunc(entries, func(e *raftpb.Entry) bool {
		if !isChange(e) {
			return false
		}
		cc, _, err := decodeChange(e)
		return err != nil || cc.GetType() == raftpb.ConfChangeRemoveNode && cc.GetNodeId() == s.ID
	})
}

// serveWitness performs the proxy's requests until ctx ends. Each has a goroutine, so that none
// waits for one that the proxy has given up.
func (n *node) serveWitness(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-n.witness.requests.wake:
		}
		for _, r := range n.witness.requests.take() {
			running.Go(func() {
				record, err := n.perform(ctx, r)
				n.answerWitness(r, record, err)
			})
		}
	}
}

// answerWitness hands the result of a request to the proxy.
func (n *node) answerWitness(r witnessRequest, record witness.Record, err error) {
	n.inputs.put(func(*raft.RawNode) {
		alone := r.link.proxy.Alone()
		if r.link.proxy.Done(r.Number, record, err); alone && !r.link.proxy.Alone() {
			n.logger.Info("both nodes have all writes again: either of them may fail")
		}
	})
}

func (n *node) witnessTimeout() time.Duration { return witnessElections * n.election }

// perform gives a swap twice the time of a read. It takes up to five requests and a check only three,
// so otherwise a slow witness could pass every check and never allow a failover.
func (n *node) perform(ctx context.Context, r witnessRequest) (witness.Record, error) {
	limit := n.witnessTimeout()
	if r.Swap != nil {
		limit *= 2
	}
	return n.access(ctx, r.link, limit, r.perform)
}

// access calls use with a time limit, and logs when the witness fails or recovers.
func (n *node) access(ctx context.Context, link *witnessLink, limit time.Duration, use func(context.Context) (witness.Record, error)) (witness.Record, error) {
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	r, err := use(limited)
	logger := n.logger.WithField("witness", link.Location)
	switch err := cmp.Or(err, r.Fenced()); { // the proxy still gets a fenced record, and obeys it
	case err == nil || errors.Is(err, witness.ErrConflict):
		if link.problem.Swap(nil) != nil {
			logger.Info("the witness can be used again")
		}
	case ctx.Err() == nil && link.problem.Swap(new(err)) == nil:
		logger.WithError(err).Warn("cannot use the witness: until it is back, this node cannot take over from the other one")
	}
	return r, err
}
