package raftlog

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sirupsen/logrus"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
	"golang.org/x/sync/errgroup"

	"github.com/keelson-io/keelson/internal/base/hints"
	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/base/latency"
	"github.com/keelson-io/keelson/internal/cluster/liveness"
	"github.com/keelson-io/keelson/internal/cluster/slowleader"
	"github.com/keelson-io/keelson/internal/cluster/ticket"
	"github.com/keelson-io/keelson/internal/eventlog"
)

const (
	// maxWaiting is how many messages of peers may wait for the loop; more are
	// dropped, which Raft takes for a bad network.
	maxWaiting = 4096

	maxMessageBytes   = 1 << 20  // of entries in one message; one entry may be larger
	maxInflight       = 512      // messages on their way to a follower
	maxInflightBytes  = 64 << 20 // and the bytes in them
	maxApplyingBytes  = 16 << 20 // entries handed to apply at once
	maxUncommitBytes  = 256 << 20
	readContextLength = 8
)

// node runs raft: one goroutine has the state machine, one writes the WAL and
// one applies, beside each other, so that the leader's fsync and those of its
// followers take place at the same time.
type node struct {
	logger    *logrus.Entry
	actions   *jobs.Actions
	disk      *disk
	transport Transport
	tick      time.Duration // between two heartbeats
	election  time.Duration // the election timeout
	now       func() time.Time

	inputs  *mailbox[func(*raft.RawNode)]
	appends *mailbox[*raftpb.Message]
	applies *mailbox[*raftpb.Message]
	probes  *mailbox[slowleader.Probe]

	apply     func(context.Context, []*raftpb.Entry) error // by the apply goroutine
	onRead    func(request, index uint64)                  // does not block
	voters    func() []uint64                              // does not block
	stuck     func() bool                                  // does not block; the node takes no entries
	writing   func() uint64                                // writebehind.Log.Writing
	receiving func() bool                                  // does not block; the node receives a snapshot
	applied   func() uint64                                // does not block; the newest applied entry
	onSync    func(time.Duration)                          // Options.OnSync

	onTick       func()                               // by the loop
	onWithdrawal func(*raftpb.Message, ticket.Ticket) // does not block

	witness witnessing // witness.go
	vitals  vitals     // vitals.go

	// The following belong to the loop.
	raw      *raft.RawNode
	starts   bool                   // see campaignAlone
	offered  *raftpb.Message        // see takeOver
	unasked  []byte                 // see askRaft
	campaign campaign               // see hurry
	farewell *farewell              // see leave
	monitor  *slowleader.Monitor    // see watchProgress
	appended map[uint64]appendStart // see trimRepeat
	halted   error                  // ends the loop

	// What the loop lets others know.
	status    atomic.Pointer[Status]
	changes   *progress     // of the status
	committed atomic.Uint64 // index of the newest entry known to be committed
	settled   atomic.Uint64 // the newest term that has a committed entry: its leader knows all that is committed
}

// newNode makes the node of id over what d holds.
func newNode(d *disk, opt Options) (*node, error) {
	mark, err := d.mem.Snapshot()
	if err != nil {
		return nil, err
	}
	n := &node{
		disk:      d,
		transport: opt.Transport,
		tick:      opt.HeartbeatInterval,
		election:  opt.ElectionTimeout,
		inputs:    newMailbox[func(*raft.RawNode)](),
		appends:   newMailbox[*raftpb.Message](),
		applies:   newMailbox[*raftpb.Message](),
		probes:    newMailbox[slowleader.Probe](),
		now:       time.Now,
		onSync:    opt.OnSync,
		monitor:   slowleader.NewMonitor(opt.HeartbeatInterval),
		appended:  map[uint64]appendStart{},
		changes:   newProgress(0),
		logger:    opt.Logger,
		actions:   opt.Actions,
		witness:   witnessing{cluster: opt.Cluster, open: opt.OpenWitness, requests: newMailbox[witnessRequest](), synced: d.lastSynced},
	}
	n.raw, err = raft.NewRawNode(&raft.Config{
		ID:                        opt.ID,
		ElectionTick:              int(opt.ElectionTimeout / opt.HeartbeatInterval),
		HeartbeatTick:             1, // a tick is the time between two heartbeats
		Storage:                   d.mem,
		Applied:                   mark.GetMetadata().GetIndex(),
		AsyncStorageWrites:        true,
		MaxSizePerMsg:             maxMessageBytes,
		MaxCommittedSizePerReady:  maxApplyingBytes,
		MaxUncommittedEntriesSize: maxUncommitBytes,
		MaxInflightMsgs:           maxInflight,
		MaxInflightBytes:          maxInflightBytes,
		CheckQuorum:               true,
		PreVote:                   true,
		DisableProposalForwarding: true, // a batch is evaluated on the leader's state
		StepDownOnRemoval:         true,
		Logger:                    quiet{opt.Logger},
	})
	if err != nil {
		return nil, err
	}
	n.vitals.syncs.Window = slowleader.WindowElections * n.election
	n.vitals.view.Store(&slowleader.View{})
	n.publish()
	n.useWitness(d.members.Witness)
	return n, nil
}

// run runs until ctx ends (nil) or the WAL or the database fails.
func (n *node) run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return n.loop(ctx) })
	g.Go(func() error { return n.serveWitness(ctx) })
	g.Go(func() error { return n.serveProbes(ctx) })
	g.Go(func() error {
		return n.serve(ctx, n.appends.wake, n.takeWrites, func(m *raftpb.Message) error {
			n.vitals.syncs.Begin(n.now())
			return n.save(ctx, m)
		})
	})
	g.Go(func() error {
		err := n.serve(ctx, n.applies.wake, n.applies.take, func(m *raftpb.Message) error { return n.apply(ctx, m.Entries) })
		if errors.Is(err, errLeaving) {
			return nil
		}
		return err
	})
	return g.Wait()
}

// loop has the state machine: nothing else touches raw.
func (n *node) loop(ctx context.Context) (err error) {
	defer func() {
		if p := recover(); p != nil {
			broken, ok := p.(errBroken)
			if !ok {
				panic(p)
			}
			err = broken
		}
	}()
	defer liveness.Join(n.status.Load().ID, n.view)()
	n.begin()
	ticker := time.NewTicker(n.tick)
	defer ticker.Stop()
	for {
		n.advance()
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
			n.tickOnce()
		case <-n.inputs.wake:
			for _, input := range n.inputs.take() {
				if input(n.raw); n.halted != nil {
					return n.halted
				}
			}
		}
	}
}

// begin prepares the first campaign.
func (n *node) begin() {
	if n.starts = n.alone(); !n.starts {
		n.hurry(raft.None)
	}
}

// advance does all that needs no further input.
func (n *node) advance() {
	for again := true; again; again = n.campaignAlone() || n.takeOver() || n.consultWitness() {
		for n.raw.HasReady() {
			n.dispatch(n.raw.Ready())
		}
	}
	n.vitals.writes.applied(n.now, n.applied())
}

// alone reports whether no other node votes.
func (n *node) alone() bool {
	voters := n.raw.Status().Config.Voters.IDs()
	_, votes := voters[n.raw.BasicStatus().ID]
	return votes && len(voters) == 1
}

// campaignAlone reports whether a starting node that is the only voter campaigns now.
// It waits until it has applied everything that it knows to be committed: while a
// change of the members may be among that, raft refuses, with a warning.
func (n *node) campaignAlone() bool {
	if !n.starts {
		return false
	}
	if s := n.raw.BasicStatus(); s.Applied < s.GetCommit() {
		return false
	}
	n.starts = false
	if !n.alone() {
		n.hurry(raft.None)
		return false
	}
	_ = n.raw.Campaign() // it is not the leader, and raft has no other reason to refuse
	return true
}

// takeOver reports whether a node that was handed the leadership campaigns now. raft
// refuses while a change of the members may wait to be applied, and does not tell the
// leader: that would wait for an election timeout, and take no writes.
func (n *node) takeOver() bool {
	s := n.raw.BasicStatus()
	if n.offered == nil || s.Applied < s.GetCommit() {
		return false
	}
	m := n.offered
	n.offered = nil
	return s.RaftState == raft.StateFollower && s.GetTerm() == m.GetTerm() && n.raw.Step(m) == nil
}

// dispatch hands out what raft wants done. Messages that depend on durable state leave
// as the responses of a write, the others at once. Before any of them leaves, the node
// publishes its term and what is committed.
func (n *node) dispatch(rd raft.Ready) {
	if rd.SoftState != nil || rd.HardState != nil {
		n.publish()
	}
	if entries := rd.CommittedEntries; len(entries) > 0 {
		n.settled.Store(entries[len(entries)-1].GetTerm())
	}
	for _, read := range rd.ReadStates {
		if len(read.RequestCtx) == readContextLength {
			n.onRead(binary.BigEndian.Uint64(read.RequestCtx), read.Index)
		}
	}
	n.vitals.writes.received(rd.Entries)
	for _, m := range rd.Messages {
		switch m.GetType() {
		case raftpb.MsgApp:
			n.trimRepeat(m)
		case raftpb.MsgTimeoutNow:
			n.monitor.Resigned(m.GetTerm())
		}
	}
	n.announceCommit(rd.Messages)
	n.send(holdVotes(n.holdBack(rd.Messages)))
	if n.unasked != nil {
		n.askRaft(n.unasked)
	}
}

// holdVotes makes the vote requests in messages wait for the write of their term. raft
// would send them at once, and the other nodes' votes are enough to win. After a power
// cut the winner could win the same term again, and write different entries with the
// same term and index.
func holdVotes(messages []*raftpb.Message) []*raftpb.Message {
	isVote := func(m *raftpb.Message) bool { return m.GetType() == raftpb.MsgVote }
	if !slices.ContainsFunc(messages, isVote) {
		return messages
	}
	// A campaign raises the term, so the same Ready has a write.
	write := messages[slices.IndexFunc(messages, func(m *raftpb.Message) bool { return m.GetTo() == raft.LocalAppendThread })]
	for _, m := range messages {
		if isVote(m) {
			write.Responses = append(write.Responses, m)
		}
	}
	return slices.DeleteFunc(messages, isVote)
}

// send delivers messages to where they belong.
func (n *node) send(messages []*raftpb.Message) {
	var away []*raftpb.Message
	for _, m := range messages {
		switch m.GetTo() {
		case raft.LocalAppendThread:
			n.appends.put(m)
		case raft.LocalApplyThread:
			n.applies.put(m)
		case n.status.Load().ID:
			n.inputs.put(func(raw *raft.RawNode) { _ = raw.Step(m) }) // a message of raft to itself: it fails for none
		default:
			if n.isWitness(m.GetTo()) {
				n.sendToWitness(m)
			} else {
				away = append(away, m)
			}
		}
	}
	if len(away) > 0 {
		n.transport.Send(away)
	}
}

// step takes a message of a peer.
func (n *node) step(m *raftpb.Message) error {
	switch m.GetType() {
	case raftpb.MsgProp, raftpb.MsgSnap, raftpb.MsgTransferLeader: // no node sends them
		return fmt.Errorf("a peer sent a %v, which nodes do not accept", m.GetType())
	}
	if raft.IsLocalMsgTarget(m.GetFrom()) || n.isWitness(m.GetFrom()) || raft.IsLocalMsg(m.GetType()) || m.GetTo() != n.status.Load().ID {
		return fmt.Errorf("a peer sent a %v from %x to %x, which only this node may send", m.GetType(), m.GetFrom(), m.GetTo())
	}
	if t, ok := withdrawalOf(m); ok {
		n.onWithdrawal(m, t)
		return nil
	}
	switch m.GetType() {
	case raftpb.MsgReadIndex:
		if n.answerRead(m) {
			return nil
		}
	case raftpb.MsgReadIndexResp:
		if entries := m.GetEntries(); len(entries) == 1 && len(entries[0].GetData()) == readContextLength && n.trustsRead(m) {
			n.onRead(binary.BigEndian.Uint64(entries[0].GetData()), m.GetIndex())
		}
		return nil
	}
	if n.inputs.len() >= maxWaiting || m.GetType() == raftpb.MsgApp && len(m.GetEntries()) > 0 && n.stuck() {
		return nil
	}
	n.inputs.put(func(raw *raft.RawNode) {
		if m.GetType() == raftpb.MsgReadIndex && (raw.BasicStatus().RaftState != raft.StateLeader || n.unsettledAlone()) {
			return // who asked will ask the leader, again
		}
		if !n.agrees(m) {
			return
		}
		n.learnCommit(m)
		if link := n.witness.link.Load(); link != nil && m.GetTerm() >= raw.BasicStatus().GetTerm() {
			link.proxy.Heard(m)
		}
		_ = raw.Step(m) // an answer of a node that is no member is dropped
		n.followChallenge(m)
		if m.GetType() == raftpb.MsgTimeoutNow {
			n.offered = m
		}
	})
	return nil
}

// serve does the writes that raft asks for, in order, and sends the messages
// that wait for them.
func (n *node) serve(ctx context.Context, wake <-chan struct{}, take func() []*raftpb.Message, do func(*raftpb.Message) error) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-wake:
		}
		for _, m := range take() {
			if err := do(m); err != nil {
				if ctx.Err() != nil && errors.Is(err, ctx.Err()) {
					return nil
				}
				return err
			}
			n.send(m.Responses)
		}
	}
}

// forget gives back the memory of entries up to index, as far as raft is done
// with them.
func (n *node) forget(index uint64) {
	n.inputs.put(func(raw *raft.RawNode) {
		index = min(index, raw.BasicStatus().Applied)
		if first, err := n.disk.mem.FirstIndex(); err == nil && first <= index {
			_ = n.disk.mem.Compact(index) // it is there
		}
	})
}

// forgetKnown is forget for entries that every other node has, as far as this node
// knows; the leader does know. A node that lacks them after all gets a snapshot, which
// has at least what is forgotten.
func (n *node) forgetKnown(index uint64) {
	n.inputs.put(func(raw *raft.RawNode) {
		s := raw.BasicStatus()
		index = min(index, s.Applied)
		if s.RaftState == raft.StateLeader {
			raw.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
				if !n.isWitness(id) {
					index = min(index, p.Match)
				}
			})
		}
		if first, err := n.disk.mem.FirstIndex(); err == nil && first <= index {
			_, _ = n.disk.mem.CreateSnapshot(index, nil, nil) // else a mark says the same of more
			_ = n.disk.mem.Compact(index)                     // it is there
		}
	})
}

// takeWrites returns all writes that wait for the WAL.
func (n *node) takeWrites() []*raftpb.Message { return mergeWrites(n.appends.take()) }

// save is the write of the WAL. It ends the measurement that its caller has begun.
func (n *node) save(ctx context.Context, m *raftpb.Message) error {
	if err := n.disk.save(ctx, m); err != nil {
		return fmt.Errorf("%w: write the Raft log: %w", eventlog.ErrFailed, err)
	}
	if len(m.Entries) == 0 { // a commit index alone is rarely synced
		n.vitals.syncs.Discard()
		return nil
	}
	n.onSync(n.vitals.syncs.End(n.now()))
	return nil
}

// errBroken is a panic of raft: it has found a state that is impossible while every
// node keeps its promises.
type errBroken string

func (e errBroken) Error() string {
	return "Raft cannot continue: this node seems to have lost data that it had acknowledged to other nodes. If so, " + hints.Rejoin + ": " + string(e)
}

// quiet logs raft's information at the level debug: the node itself logs what an
// operator needs to know.
type quiet struct{ *logrus.Entry }

func (q quiet) Info(args ...any)                 { q.Debug(args...) }
func (q quiet) Infof(format string, args ...any) { q.Debugf(format, args...) }

func (quiet) Panic(args ...any)                 { panic(errBroken(fmt.Sprint(args...))) }
func (quiet) Panicf(format string, args ...any) { panic(errBroken(fmt.Sprintf(format, args...))) }

// publish makes the node's status known.
func (n *node) publish() {
	s := n.raw.BasicStatus()
	n.committed.Store(s.GetCommit())
	now := &Status{ID: s.ID, Leader: s.Lead, Term: s.GetTerm(), Leads: s.RaftState == raft.StateLeader}
	if old := n.status.Load(); old != nil {
		if now.Leaders = old.Leaders; now.Leader != old.Leader && now.Leader != 0 {
			now.Leaders++
		}
	}
	old := n.status.Swap(now)
	if old == nil || *old != *now {
		n.vitals.writes = &writeMeter{Meter: latency.Meter{Window: slowleader.WindowElections * n.election}}
		n.changes.advance(0)
	}
	if old == nil || old.Leader == now.Leader {
		return
	}
	logger := n.logger.WithFields(logrus.Fields{"leader": formatID(now.Leader), "term": now.Term})
	switch {
	case now.Leader == 0:
		logger.Warn("there is no leader: nothing can be written until one is elected")
	case now.Leads:
		logger.Info("this node is the leader")
	default:
		logger.Info("another node is the leader")
	}
}
