package raftlog

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/keelson-io/keelson/internal/cluster/witness"
)

const (
	simWitnessSeeds = 16 // without KEELSON_SEEDS
	forever         = 1000 * time.Hour
)

var witnessMilestones = []string{
	"witness added", "witness removed", "witness voted", "pinned", "unpinned", "write acknowledged alone",
	"late swap", "stale read of the record", "swap with a lost answer", "unsynced writes lost",
	"survived the loss of a node",
}

// TestWitnessSimulation is TestSimulation for two nodes and a witness.
func TestWitnessSimulation(t *testing.T) {
	seen := simulateSeeds(t, simWitnessSeeds, (*world).runWithWitness)
	for _, what := range witnessMilestones {
		if seen != nil && seen[what] == 0 {
			t.Errorf("no run reached %q", what)
		}
	}
}

// share is the storage of the witness. The nodes reach it through the real witness.Store.
type share struct {
	objects  map[string][]byte
	created  map[string]time.Duration
	versions map[uint64][]witness.Record // by witness
	requests int

	latency     time.Duration // at most, without a fault
	late, stale float64       // shares of the requests
	ambush      float64       // how likely a fault is after a swap

	omit      int                          // a rule that the nodes break
	onRequest func(*host, *witness.Record) // of a scenario; called before a request leaves
}

// access is the way from a host to the share.
type access struct {
	down      time.Duration     // until when requests fail
	held      time.Duration     // until when they are delayed, even beyond their timeout
	deaf      time.Duration     // until when their answers are lost
	unmounted time.Duration     // until when the host sees local instead of the share
	local     map[string][]byte // the mount point
	staleness time.Duration     // of the running read
}

// mount is a witness.Bucket.
type mount struct{ *host }

var errShareDown = errors.New("the share is down")

func (mount) Flush(context.Context) error { return nil }

func (mount) CheckWrites(_ context.Context, meanwhile func()) error { meanwhile(); return nil }

func (m mount) Create(_ context.Context, name string, data []byte) error {
	w, s := m.w, &m.w.share
	switch {
	case m.access.down > w.now:
		return errShareDown
	case m.access.unmounted > w.now:
		if m.access.local == nil {
			m.access.local = map[string][]byte{}
		}
		m.access.local[name] = data
		return nil
	case s.objects[name] != nil:
		return fs.ErrExist
	}
	s.objects[name], s.created[name] = data, w.now
	var r witness.Record
	m.must(json.NewDecoder(strings.NewReader(string(data))).Decode(&r))
	w.noteRecord(r)
	return nil
}

func (m mount) Get(_ context.Context, name string) ([]byte, error) {
	w, objects := m.w, m.w.share.objects
	if m.access.unmounted > w.now {
		objects = m.access.local
	}
	switch {
	case m.access.down > w.now:
		return nil, errShareDown
	case objects[name] == nil:
		return nil, fs.ErrNotExist
	case w.now-w.share.created[name] < m.access.staleness:
		w.seen["stale read of the record"]++
		return nil, fs.ErrNotExist
	}
	return objects[name], nil
}

// noteRecord checks a new version: the term never falls, and no contents repeat.
func (w *world) noteRecord(r witness.Record) {
	w.logf("the record is %+v", r)
	versions := w.share.versions[r.Witness]
	w.share.versions[r.Witness] = append(versions, r)
	if len(versions) == 0 {
		return
	}
	old := versions[len(versions)-1]
	if w.share.omit == 0 && (r.Term < old.Term || r.Serial != old.Serial+1 || r.Nonce == old.Nonce) {
		w.failf("the record %+v follows %+v", r, old)
	}
	switch {
	case r.Pin == old.Pin && r.Last == old.Last:
		w.seen["witness voted"]++
	case r.Pin != 0:
		w.seen["pinned"]++
	default:
		w.seen["unpinned"]++
	}
}

// record returns the newest version of the present witness's record.
func (w *world) record() witness.Record {
	versions := w.share.versions[w.oracle.members.Witness.ID]
	return versions[len(versions)-1]
}

func (w *world) noteWitness(before, after Members) {
	switch {
	case after.Witness != nil && len(after.ids(false)) > 2:
		w.failf("the members are %s", after.describe())
	case before.Witness == nil && after.Witness != nil:
		w.seen["witness added"]++
	case before.Witness != nil && after.Witness == nil:
		w.seen["witness removed"]++
	}
	if slices.ContainsFunc(w.running(), func(h *host) bool { return h.appending() && h.log.node.pinned() }) {
		w.seen["write acknowledged alone"]++
	}
}

// serveWitness stands in for node.serveWitness. A request outlives its timeout and its process.
func (h *host) serveWitness() {
	w, s, p, n := h.w, &h.w.share, h.process, h.log.node
	if s.omit == 3 {
		h.releaseVotes()
	}
	if link := n.witness.link.Load(); link != nil && s.omit == 0 && h.state == raft.StateLeader {
		if acked := n.raw.Status().Progress[link.ID].Match; acked > h.log.LastIndex() {
			w.failf("node %d has acknowledged entry %d for the witness, and synced %d", h.id, acked, h.log.LastIndex())
		}
	}
	for _, r := range n.witness.requests.take() {
		if s.requests++; s.onRequest != nil {
			s.onRequest(h, r.Swap)
		}
		answered := false
		answer := func(record witness.Record, err error) {
			if !answered && p.log != nil {
				answered = true
				h.do(func() { n.answerWitness(r, record, err) })
			}
		}
		h.after(n.witnessTimeout(), func() { answer(witness.Record{}, context.DeadlineExceeded) })
		delay := max(0, h.access.held-w.now) + w.upTo(s.latency)
		if !w.healed && w.chance(s.late) {
			delay += w.scattered(10 * time.Second)
		}
		w.after(delay, func() {
			record, err := h.perform(n, r)
			if r.Swap != nil && err == nil && (answered || p.log == nil) {
				w.seen["late swap"]++
			}
			if h.access.deaf <= w.now && (w.healed || !w.chance(s.late/2)) {
				w.after(w.upTo(s.latency), func() { answer(record, err) })
			} else if r.Swap != nil && err == nil {
				w.seen["swap with a lost answer"]++
			}
			if r.Swap != nil && p.log != nil && !w.healed && w.chance(s.ambush) {
				h.after(w.scattered(simTick), func() { pick(w, w.anyFault(), w.anyWitnessFault())(h) })
			}
		})
	}
}

// perform is the moment at which a request reaches the share.
func (h *host) perform(n *node, r witnessRequest) (witness.Record, error) {
	w := h.w
	if r.Swap == nil && !w.healed && w.chance(w.share.stale) {
		h.access.staleness = w.scattered(10 * time.Second)
		defer func() { h.access.staleness = 0 }()
	}
	if r.Swap != nil && w.share.omit == 2 {
		w.matchByContents(r.Swap)
	}
	record, err := n.perform(context.Background(), r)
	w.logf("%d: request %d, swap %v: %+v, %v", h.id, r.Number, r.Swap != nil, record, err)
	if errors.Is(err, witness.ErrConflict) {
		w.seen["swap lost the race"]++
	}
	return record, err
}

// breakRule makes a node that has just been opened break the rule share.omit.
func (h *host) breakRule() {
	n, p := h.log.node, h.process
	if n.witness.omit = h.w.share.omit; n.witness.omit == 0 {
		return
	}
	n.useWitness(nil)
	n.useWitness(h.log.Members().Witness)
	if n.witness.omit != 9 {
		return
	}
	n.witness.synced = func() witness.Entry {
		last := n.disk.lastSynced()
		for _, m := range p.writes {
			for _, e := range m.Entries {
				last = witness.Entry{Term: e.GetTerm(), Index: e.GetIndex()}
			}
		}
		return last
	}
}

// releaseVotes undoes holdVotes, which breaks rule 3.
func (h *host) releaseVotes() {
	for _, write := range h.writes {
		write.Responses = slices.DeleteFunc(write.Responses, func(m *raftpb.Message) bool {
			if m.GetType() != raftpb.MsgVote {
				return false
			}
			h.after(0, func() { h.log.node.send([]*raftpb.Message{m}) })
			return true
		})
	}
}

// matchByContents breaks rule 2: without serial numbers and nonces, a swap matches any version
// with the state that it has read, as an ETag would.
func (w *world) matchByContents(swap *witness.Record) {
	read, now := w.share.versions[swap.Witness][swap.Serial-1], w.record()
	if read.Serial, read.Nonce = now.Serial, now.Nonce; read == now {
		swap.Serial = now.Serial
	}
}

// anyWitnessFault draws something that can happen between a host and the share.
func (w *world) anyWitnessFault() func(*host) {
	return func(h *host) {
		until := w.faultEnd()
		*pick(w, &h.access.down, &h.access.held, &h.access.deaf, &h.access.unmounted) = until
		w.logf("%d: witness down %v, held %v, deaf %v, unmounted %v", h.id, h.access.down, h.access.held, h.access.deaf, h.access.unmounted)
	}
}

// foundWithWitness starts the cluster of the plan, and adds a witness whenever it has two voting
// nodes, as internal/cluster does.
func (w *world) foundWithWitness() {
	s := &w.share
	s.objects, s.created, s.versions = map[string][]byte{}, map[string]time.Duration{}, map[uint64][]witness.Record{}
	w.found()
	w.every(2*simTick, func() {
		h := w.anyHost(true)
		if h == nil || h.loop.stalled > w.now || h.access.unmounted > w.now {
			return
		}
		if ms := h.log.Members(); ms.Witness != nil || len(ms.ids(false)) != 2 {
			return
		}
		h.do(func() {
			h.call(simElection, func(ctx context.Context, l *Log) error {
				m, err := l.CreateWitness(ctx, "share")
				if err == nil && w.share.versions[m.ID] != nil { // the peer can read it
					err = l.AddWitness(ctx, m)
				}
				return err
			}, func(err error) { w.logf("%d: add a witness: %v", h.id, err) })
		})
	})
}

func (w *world) runWithWitness() {
	const ms = time.Millisecond
	w.plan = w.drawPlan()
	w.plan.size, w.plan.changes = pick(w, 1, 2, 2, 2, 2, 3), pick(w, 1000*ms, 3000*ms, time.Hour, time.Hour)
	if w.plan.changes == time.Hour {
		w.plan.size = 2
	}
	w.share = share{latency: pick(w, ms, 20*ms, 200*ms), late: pick(w, 0, 0.1, 0.3), stale: pick(w, 0, 0.3), ambush: pick(w, 0, 0.2, 0.6)}
	w.foundWithWitness()
	w.startFaults()
	w.every(pick(w, 1000*ms, 4000*ms), func() {
		if h := w.anyHost(w.chance(0.5)); h != nil && !w.healed {
			w.anyWitnessFault()(h)
		}
	})
	w.every(2*w.plan.changes, func() {
		if h := w.anyHost(true); h != nil && !w.healed && h.loop.stalled <= w.now {
			h.do(func() {
				h.call(simElection, func(ctx context.Context, l *Log) error { return l.RemoveWitness(ctx) }, func(error) {})
			})
		}
	})
	w.runUntil(simFaulty, func() bool { return false })
	w.recover()
	if len(w.oracle.members.ids(false)) == 2 {
		w.loseOne()
	}
}

// loseOne checks that a healthy cluster leaves the witness alone, and survives the loss of either
// node, of the witness, or of the link in one or both directions.
func (w *world) loseOne() {
	w.wait(15 * time.Second) // for the last late request
	w.settle()
	voters := w.oracle.members.ids(false)
	if len(voters) != 2 { // a change was still in flight
		return
	}
	requests := w.share.requests
	if w.wait(4 * simElection); w.share.requests != requests {
		w.failf("a healthy cluster has used the witness:%s", w.describe())
	}
	w.rnd.Shuffle(2, func(i, j int) { voters[i], voters[j] = voters[j], voters[i] })
	a, b := w.hosts[voters[0]-1], w.hosts[voters[1]-1]
	switch w.rnd.IntN(5) {
	case 0, 1:
		a.crash(w.chance(0.5))
		w.seen["survived the loss of a node"]++
	case 2:
		a.access.down, b.access.down = forever, forever
		w.seen["survived the loss of the witness"]++
	case 3:
		w.cut(a, b)
	case 4:
		w.link(a.id, b.id).cut = forever
	}
	w.progress()
	w.checkData()
}

func (w *world) wait(d time.Duration) { w.runUntil(w.now+d, func() bool { return false }) }

// await runs until done, which must not take long.
func (w *world) await(what string, done func() bool) {
	if !w.runUntil(w.now+simRecovery/3, done) {
		w.failf("timed out waiting for %s:%s", what, w.describe())
	}
}

// progress waits for writes that begin after the call.
func (w *world) progress() {
	before := len(w.oracle.acknowledged)
	w.await("writes", func() bool { return len(w.oracle.acknowledged) > before+2 })
}

// settle waits until two voting nodes have a witness and either could take over.
func (w *world) settle() {
	w.await("a healthy cluster", func() bool {
		return len(w.oracle.members.ids(false)) != 2 || w.anyHost(true) != nil && !slices.ContainsFunc(w.running(), func(h *host) bool {
			_, member := w.oracle.members.Member(h.id)
			link := h.log.node.witness.link.Load()
			return member && (link == nil || link.proxy.Alone())
		})
	})
	w.progress()
}

func (w *world) cut(a, b *host) { w.link(a.id, b.id).cut, w.link(b.id, a.id).cut = forever, forever }
