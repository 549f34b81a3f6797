package raftlog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing/synctest"
	"time"

	"github.com/sirupsen/logrus"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/cluster/slowleader"
	"github.com/keelson-io/keelson/internal/cluster/witness"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/layout"
)

// host is a machine with one node.
type host struct {
	w        *world
	id       uint64
	founders []clusterspec.Member // Options.Members
	removed  bool                 // it has stopped with eventlog.ErrRemoved, and is never started again
	access   access               // to the witness
	ailment  ailment
	*process // the newest one

	sending, receiving time.Duration // until when its link is in use
}

// process is what a crash ends.
type process struct {
	log   *Log // nil once it has ended
	state raft.StateType
	calls []*call

	loop, disk, apply worker
	writes, applies   []*raftpb.Message // taken from the node, and not finished
	applied           int               // entries of applies[0]
	applying          bool              // an entry is being applied, or the node is leaving
	writing           bool              // writes[0] has begun
	client            client

	mu     sync.Mutex
	outbox []*raftpb.Message // mu
	peers  map[uint64]bool   // mu; the nodes whose addresses it knows
}

// worker stands for one of a node's goroutines.
type worker struct {
	scheduled bool
	stalled   time.Duration // until when
}

// call is a blocking call into a node.
type call struct {
	cancel context.CancelFunc
	done   chan error
	then   func(error)
}

func (w *world) newHost() *host {
	h := &host{w: w, id: uint64(len(w.hosts) + 1), process: &process{}}
	w.hosts = append(w.hosts, h)
	return h
}

func (h *host) member() clusterspec.Member {
	return clusterspec.Member{ID: h.id, Name: fmt.Sprint("n", h.id), PeerURLs: []string{fmt.Sprint("http://node", h.id)}}
}

func (h *host) dir() string { return filepath.Join(h.w.dir, fmt.Sprint(h.id)) }

// Send implements Transport.
func (p *process) Send(messages []*raftpb.Message) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.outbox = append(p.outbox, messages...)
}

// connect is Options.OnMembers.
func (p *process) connect(ms Members) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, m := range ms.Members {
		p.peers[m.ID] = true
	}
	for _, id := range ms.Removed {
		delete(p.peers, id)
	}
}

// start opens the node, unless it is up or removed.
func (h *host) start() {
	if h.log != nil || h.removed {
		return
	}
	w, p := h.w, &process{peers: map[uint64]bool{}}
	logger := logrus.New()
	logger.SetOutput(io.Discard)
	logger.SetLevel(logrus.PanicLevel)
	log, err := Open(context.Background(), Options{
		Dir: h.dir(), Cluster: 7, ID: h.id, Members: h.founders, Transport: p, OnMembers: p.connect,
		HeartbeatInterval: simTick, ElectionTimeout: cmp.Or(w.plan.election, simElection),
		SnapshotCount: w.plan.markEvery, Logger: logrus.NewEntry(logger), Actions: w.actions,
		OpenWitness: func(string) witness.Bucket { return mount{h} },
	})
	h.must(err)
	p.log, h.process = log, p
	log.node.now = func() time.Time { return time.Unix(0, int64(w.now)) }
	_, err = log.behind.Load(context.Background(), func(*eventlog.Record) error { return nil })
	h.must(err)
	if len(log.Members().Members) == 0 { // a joining node asks the cluster
		p.connect(w.oracle.members)
	}
	h.breakRule()
	log.reads.last = w.rnd.Uint64() >> 1
	w.logf("%d starts: %s", h.id, h.describe())
	log.node.begin()
	h.after(w.upTo(simTick), h.tick)
	h.after(0, h.think)
}

func (h *host) must(err error) {
	if err != nil {
		h.w.failf("node %d: %v", h.id, err)
	}
}

// after schedules an event that happens only if the present process is still running.
func (h *host) after(d time.Duration, do func()) {
	p := h.process
	h.w.after(d, func() {
		if p.log != nil {
			h.do(do)
		}
	})
}

// do acts on the node, and then schedules all that follows from it.
func (h *host) do(action func()) {
	p := h.process
	action()
	if p.log == nil {
		return
	}
	h.quiesce()
	p.mu.Lock()
	out := p.outbox
	p.outbox = nil
	p.mu.Unlock()
	for _, m := range out {
		h.w.send(h, m)
	}
	h.finishCalls()
	if p.log == nil {
		return
	}
	n := p.log.node
	p.writes, p.applies = append(p.writes, n.appends.take()...), append(p.applies, n.applies.take()...)
	h.serveWitness()
	for _, probe := range n.probes.take() {
		h.probe(probe)
	}
	h.beginWrite()
	h.schedule(&p.loop, n.inputs.len() > 0, 200*time.Microsecond, h.think)
	h.schedule(&p.disk, len(p.writes) > 0, h.w.plan.syncTime, h.write)
	h.schedule(&p.apply, len(p.applies) > 0 && !p.applying, time.Millisecond, h.applyNext)
}

// schedule gives a worker its next turn, if it has work.
func (h *host) schedule(wk *worker, hasWork bool, latency time.Duration, work func()) {
	if !hasWork || wk.scheduled {
		return
	}
	wk.scheduled = true
	h.after(max(0, wk.stalled-h.w.now)+h.w.upTo(latency), func() {
		if wk.scheduled = false; wk.stalled <= h.w.now {
			work()
		}
	})
}

// quiesce waits until the goroutines of all calls are blocked or finished.
func (h *host) quiesce() {
	if len(h.calls) > 0 {
		synctest.Wait()
	}
}

// call starts fn, which may block, and cancels it after timeout unless that is 0. Its
// result goes to then, unless the process ends first. The caller runs within do.
func (h *host) call(timeout time.Duration, fn func(context.Context, *Log) error, then func(error)) {
	ctx, cancel := context.WithCancel(context.Background())
	c, log := &call{cancel: cancel, done: make(chan error, 1), then: then}, h.log
	h.calls = append(h.calls, c)
	go func() { c.done <- fn(ctx, log) }()
	synctest.Wait()
	if timeout > 0 {
		h.after(timeout, cancel)
	}
}

func (h *host) finishCalls() {
	p := h.process
	for i := 0; i < len(p.calls) && p.log != nil; {
		select {
		case err := <-p.calls[i].done:
			c := p.calls[i]
			p.calls = slices.Delete(p.calls, i, i+1)
			c.cancel()
			c.then(err)
		default:
			i++
		}
	}
}

func (h *host) tick() {
	if h.loop.stalled > h.w.now { // a ticker keeps one tick
		h.after(min(simTick, h.loop.stalled-h.w.now), h.tick)
		return
	}
	h.after(simTick-time.Millisecond+h.w.upTo(2*time.Millisecond), h.tick)
	h.log.askAgain()
	h.log.node.tickOnce()
	h.advance()
}

// think is one round of the node's loop.
func (h *host) think() {
	n := h.log.node
	for _, input := range n.inputs.take() {
		input(n.raw)
		h.quiesce()
		if n.halted != nil {
			h.reopen()
			return
		}
	}
	h.advance()
}

func (h *host) advance() {
	h.log.node.advance()
	s := h.log.node.raw.BasicStatus()
	if s.RaftState == raft.StateLeader {
		h.w.checkLeader(h, s.GetTerm())
	}
	if s.RaftState == h.state {
		return
	}
	h.state = s.RaftState
	h.w.logf("%d is %v in term %d", h.id, s.RaftState, s.GetTerm())
	switch s.RaftState {
	case raft.StateCandidate:
		h.w.ambush(h, campaigns)
	case raft.StateLeader:
		h.w.ambush(h, wins)
		if h.w.depth > 0 && h.w.chance(0.5) { // before it has applied the entries of the previous leader
			h.after(0, func() { h.w.burst(h, 2) })
		}
	}
}

// beginWrite starts the next write of the WAL, unless one is in flight.
func (h *host) beginWrite() {
	if h.writing || len(h.writes) == 0 {
		return
	}
	h.writing = true
	if !h.w.withoutMerging {
		h.writes = mergeWrites(h.writes)
	}
	n, m := h.log.node, h.writes[0]
	n.vitals.syncs.Begin(n.now())
	saved, _, err := n.disk.mem.InitialState()
	h.must(err)
	votes := m.GetTerm() != 0 && raft.MustSync(&raftpb.HardState{Term: m.Term, Vote: m.Vote}, saved, 0)
	if votes || len(m.Entries) > 0 {
		h.disk.stalled = max(h.disk.stalled, h.w.now+h.ailment.sync)
	}
}

// write finishes the oldest write of the WAL.
func (h *host) write() {
	m := h.writes[0]
	h.writes, h.writing = h.writes[1:], false
	if h.w.tracing && (len(m.Entries) > 0 || m.Term != nil) {
		h.w.logf("%d writes term %d, vote %d, commit %d %s", h.id, m.GetTerm(), m.GetVote(), m.GetCommit(), entries(m.Entries))
	}
	h.must(h.log.node.save(context.Background(), m))
	h.log.node.send(m.Responses)
	if slices.ContainsFunc(m.Entries, isChange) {
		h.w.ambush(h, writesChange)
	}
}

// applyNext applies one entry.
func (h *host) applyNext() {
	m, marked := h.applies[0], h.log.node.disk.marked
	e := m.Entries[h.applied]
	h.w.checkEntry(h, e)
	apply := func(ctx context.Context, l *Log) error { return l.node.apply(ctx, []*raftpb.Entry{e}) }
	finish := func(err error) {
		switch {
		case errors.Is(err, errLeaving):
			h.w.logf("%d is leaving", h.id)
			return
		case errors.Is(err, eventlog.ErrRemoved):
			h.exit()
			return
		}
		h.must(err)
		h.w.noteApplied(h, e)
		if h.log.node.disk.marked != marked {
			h.w.seen["mark"]++
		}
		h.applying = false
		if h.applied++; h.applied == len(m.Entries) {
			h.applies, h.applied = h.applies[1:], 0
			h.log.node.send(m.Responses)
		}
	}
	h.applying = true
	if isChange(e) { // it waits for the disk and the loop
		h.call(0, apply, finish)
		h.w.ambush(h, appliesChange)
	} else {
		finish(apply(context.Background(), h.log))
	}
}

// shutDown ends the process. Like every Close, it syncs the WAL.
func (h *host) shutDown() error {
	log := h.log
	h.log = nil
	for _, c := range h.calls {
		c.cancel()
	}
	log.Interrupt()
	synctest.Wait()
	log.reads.watch.Stop()
	return log.Close()
}

// reopen installs the snapshot that the node has received.
func (h *host) reopen() {
	if err := h.log.node.halted; !errors.Is(err, ErrReplaced) {
		h.must(err)
	}
	h.finishCalls()
	h.must(h.shutDown())
	h.w.seen["snapshot installed"]++
	h.start()
}

// exit stops a removed node for good.
func (h *host) exit() {
	h.w.logf("%d stops: it was removed", h.id)
	h.removed = true
	h.must(h.shutDown())
	h.w.refuseConnections(h)
}

// crash kills the process. etcd's WAL keeps what it has not synced in a buffer, so its
// files hold exactly what is durable. A power cut also takes what the database has not
// checkpointed, and may leave the beginning of an unfinished write.
func (h *host) crash(powerCut bool) {
	w := h.w
	w.logf("%d crashes (power cut: %v)", h.id, powerCut)
	if len(h.writes) > 0 {
		w.seen["unsynced writes lost"]++
		if es := h.writes[0].Entries; len(es) > 0 && w.chance(0.5) {
			es = es[:pick(w, len(es), 1+w.rnd.IntN(len(es)))]
			w.seen["torn write"]++
			w.logf("%d keeps %s", h.id, entries(es))
			h.must(h.log.node.disk.wal.Save(nil, es))
		}
	}
	files, err := durable.Match(h.log.node.disk.walDir(), "*.wal")
	h.must(err)
	database := filepath.Join(h.dir(), layout.Database)
	if files = files[len(files)-1:]; powerCut {
		files = append(files, database)
	}
	contents := make([][]byte, len(files))
	for i, file := range files {
		contents[i], err = os.ReadFile(file)
		h.must(err)
	}
	h.must(h.shutDown())
	for i, file := range files {
		h.must(os.WriteFile(file, contents[i], 0o600))
	}
	if !powerCut {
		w.refuseConnections(h)
		return
	}
	w.seen["power cut"]++
	h.must(errors.Join(os.RemoveAll(database+"-wal"), os.RemoveAll(database+"-shm")))
}

func (h *host) describe() string {
	switch {
	case h.removed:
		return "removed"
	case h.log == nil:
		return "down"
	}
	s := h.log.node.raw.BasicStatus()
	return fmt.Sprintf("%v in term %d, leader %d, last entry %d, committed %d, applied %d, members %s",
		s.RaftState, s.GetTerm(), s.Lead, h.log.LastIndex(), s.GetCommit(), s.Applied, h.log.Members().describe())
}

func (*process) Probe(context.Context, slowleader.Probe) (*slowleader.Report, error) { return nil, nil }
