package raftlog

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sirupsen/logrus"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
	"google.golang.org/protobuf/proto"

	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/cluster/roster"
	"github.com/keelson-io/keelson/internal/cluster/witness"
	"github.com/keelson-io/keelson/internal/eventlog"
)

// What may be wrong with a change of the members; the conditions are etcd's.
var (
	ErrMemberExists    = errors.New("raft: a node has this id already")
	ErrMemberRemoved   = errors.New("raft: a node with this id was removed, and ids are not used again")
	ErrMemberNotFound  = errors.New("raft: no node has this id")
	ErrPeerURLExists   = errors.New("raft: another node has this peer URL")
	ErrBadURLs         = errors.New("raft: the node has no peer URLs")
	ErrNotLearner      = errors.New("raft: the node votes already")
	ErrTooManyLearners = fmt.Errorf("raft: the largest number of learners, %d, is reached", maxLearners)
	ErrLearnerNotReady = errors.New("raft: the learner is not up to date yet")
	ErrNotStarted      = errors.New("raft: too few voting nodes have ever been up: the cluster would lose its majority and could not write")
	ErrUnhealthy       = errors.New("raft: too few nodes are up: the cluster would lose its majority and could not write")
)

// maxLearners is etcd's default of --max-learners.
const maxLearners = 1

// Members are the nodes of a cluster, in order of their ids, and those it has
// removed. They are read-only.
type Members struct {
	Members []clusterspec.Member `json:"members"`
	Removed []uint64             `json:"removed,omitempty"`

	// Witness is a further voter that is no node; nil if there is none.
	Witness *witness.Member `json:"witness,omitempty"`

	Roster roster.Roster `json:"roster,omitzero"`
}

// Member returns the one with id.
func (ms Members) Member(id uint64) (clusterspec.Member, bool) {
	for _, m := range ms.Members {
		if m.ID == id {
			return m, true
		}
	}
	return clusterspec.Member{}, false
}

// ids returns those of the members that vote, or of the learners.
func (ms Members) ids(learners bool) []uint64 {
	var ids []uint64
	for _, m := range ms.Members {
		if m.Learner == learners {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// change is a change of the members as it stands in the Raft log.
type change struct {
	Request uint64             `json:"request"` // drawn by its author
	Member  clusterspec.Member `json:"member"`

	Witness *witness.Member `json:"witness,omitempty"` // instead of Member

	Roster roster.Roster `json:"roster,omitzero"` // replaces the one with its Version; it may come without a Member
}

func (c change) id() uint64 {
	if c.Witness != nil {
		return c.Witness.ID
	}
	return c.Member.ID
}

// with returns the members after a change of kind, or why it cannot be made.
// Every node decides alike.
func (ms Members) with(kind raftpb.ConfChangeType, m clusterspec.Member) (Members, error) {
	old, exists := ms.Member(m.ID)
	out := Members{Members: slices.Clone(ms.Members), Removed: slices.Clone(ms.Removed), Witness: ms.Witness, Roster: ms.Roster}
	at := slices.IndexFunc(out.Members, func(other clusterspec.Member) bool { return other.ID == m.ID })
	if slices.Contains(ms.Removed, m.ID) {
		return ms, ErrMemberRemoved
	}
	promotes := kind == raftpb.ConfChangeAddNode && exists
	demotes := kind == raftpb.ConfChangeAddLearnerNode && m.Nonvoter && exists && !old.Learner
	if kind != raftpb.ConfChangeRemoveNode && !promotes {
		for _, other := range ms.Members {
			if other.ID != m.ID && slices.ContainsFunc(other.PeerURLs, func(u string) bool { return slices.Contains(m.PeerURLs, u) }) {
				return ms, fmt.Errorf("%w: node %x", ErrPeerURLExists, other.ID)
			}
		}
	}
	switch {
	case promotes && !old.Learner:
		return ms, ErrMemberExists
	case promotes:
		out.Members[at].Learner, out.Members[at].Nonvoter = false, false
	case demotes && len(ms.ids(false)) == 1:
		return ms, fmt.Errorf("%w: the last voting node cannot lose its vote", ErrNotStarted)
	case demotes:
		out.Members[at].Learner, out.Members[at].Nonvoter = true, true
	case kind == raftpb.ConfChangeAddLearnerNode && exists:
		return ms, ErrMemberExists
	case kind == raftpb.ConfChangeAddLearnerNode && !m.Nonvoter && ms.joining() >= maxLearners:
		return ms, ErrTooManyLearners
	case kind == raftpb.ConfChangeAddNode || kind == raftpb.ConfChangeAddLearnerNode:
		m.Learner = kind == raftpb.ConfChangeAddLearnerNode
		out.Members = append(out.Members, m)
		slices.SortFunc(out.Members, func(a, b clusterspec.Member) int { return cmp.Compare(a.ID, b.ID) })
	case !exists:
		return ms, ErrMemberNotFound
	case kind == raftpb.ConfChangeRemoveNode && !old.Learner && len(ms.ids(false)) == 1:
		return ms, fmt.Errorf("%w: the last voting node cannot be removed", ErrNotStarted)
	case kind == raftpb.ConfChangeRemoveNode:
		out.Members = slices.Delete(out.Members, at, at+1)
		out.Removed = append(out.Removed, m.ID)
	default: // ConfChangeUpdateNode
		m.Learner, m.Nonvoter = old.Learner, old.Nonvoter
		out.Members[at] = m
	}
	return out, nil
}

// membership is who the members are, and how that changes.
type membership struct {
	now      atomic.Pointer[Members] // as of what is applied; written by the holder of applied.mu
	onChange func(Members)           // Options.OnMembers
	changes  changes
}

// Members returns the members as of what is applied.
func (l *Log) Members() Members { return *l.members.now.Load() }

// LastMembers returns the members as of the last entry of the Raft log. Call it before Load,
// when Members lacks the changes that are yet to be replayed.
func (l *Log) LastMembers() (Members, error) {
	_, entries, _, err := l.node.disk.everything()
	if err != nil {
		return Members{}, err
	}
	return membersAfter(l.Members(), entries)
}

// AddMember makes m a member, one that votes unless it is a Learner. Its node
// may be started once this returns.
func (l *Log) AddMember(ctx context.Context, m clusterspec.Member) error {
	kind := raftpb.ConfChangeAddNode
	if m.Learner {
		kind = raftpb.ConfChangeAddLearnerNode
	} else if err := l.makeWayFor(ctx, m); err != nil {
		return err
	}
	return l.changeMembers(ctx, kind, m.ID, func(clusterspec.Member) clusterspec.Member { return m })
}

// PromoteMember lets learner id vote, once it has nearly everything.
func (l *Log) PromoteMember(ctx context.Context, id uint64) error {
	m, ok := l.Members().Member(id)
	switch {
	case !ok:
		return ErrMemberNotFound
	case !m.Learner:
		return ErrNotLearner
	}
	if err := l.makeWayFor(ctx, m); err != nil {
		return err
	}
	return l.changeMembers(ctx, raftpb.ConfChangeAddNode, id, func(m clusterspec.Member) clusterspec.Member { return m })
}

// RemoveMember removes node id for good; its node stops with eventlog.ErrRemoved when it hears
// of it. A leader that is to remove itself hands over the leadership first, and returns
// ErrNotLeader: if it stopped at once, nobody could tell the last one of two nodes that
// the change is committed. r, if it exists, is recorded in the same entry.
func (l *Log) RemoveMember(ctx context.Context, id uint64, r roster.Roster) error {
	if err := l.releaseVote(ctx, id); err != nil {
		return err
	}
	return l.makeChange(ctx, raftpb.ConfChangeRemoveNode, func() change {
		m, _ := l.Members().Member(id)
		m.ID = id
		return change{Member: m, Roster: r}
	})
}

// UpdateMember changes the peer URLs of member id.
func (l *Log) UpdateMember(ctx context.Context, id uint64, peerURLs []string) error {
	return l.changeMembers(ctx, raftpb.ConfChangeUpdateNode, id, func(m clusterspec.Member) clusterspec.Member {
		m.PeerURLs = peerURLs
		return m
	})
}

// publish changes what a member says of itself, and nothing else.
func (l *Log) publish(ctx context.Context, self clusterspec.Member) error {
	return l.changeMembers(ctx, raftpb.ConfChangeUpdateNode, self.ID, func(m clusterspec.Member) clusterspec.Member {
		m.Name, m.ClientURLs = self.Name, self.ClientURLs
		return m
	})
}

// changes are the changes of the members that wait for their outcome.
type changes struct {
	one  chan struct{} // holds the token of the one change under way: raft takes no second one
	mu   sync.Mutex
	open map[uint64]*openChange // mu; by request
}

// openChange is a change that was proposed in term.
type openChange struct {
	request uint64
	term    uint64
	outcome chan error // has room for one
}

func (cs *changes) add(c *openChange, term uint64) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.open == nil {
		cs.open = make(map[uint64]*openChange)
	}
	c.term = term
	cs.open[c.request] = c
}

func (cs *changes) forget(c *openChange) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	delete(cs.open, c.request)
}

// settle sets the outcome of a change, if it is this node's.
func (cs *changes) settle(request uint64, outcome error) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if c := cs.open[request]; c != nil {
		c.settle(outcome)
	}
}

// errDropped: raft has dropped the change, since one before it was not applied
// yet, or a new leader's log does not have it.
var errDropped = fmt.Errorf("%w: the change was dropped; try again", ErrNotLeader)

// dropped ends the changes that no log can have any more. raft writes an empty entry in
// place of a change that it drops; the first entry of a leader is empty, too, and does
// not count as one. And no entry of an earlier term can come after e.
func (cs *changes) dropped(e *raftpb.Entry, first bool) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	empty := e.GetType() == raftpb.EntryNormal && len(e.Data) == 0 && !first
	for _, c := range cs.open {
		if c.term < e.GetTerm() || c.term == e.GetTerm() && empty {
			c.settle(errDropped)
		}
	}
}

func (c *openChange) settle(err error) {
	select {
	case c.outcome <- err:
	default: // it is settled
	}
}

// changeMembers applies edit to member id, on the leader, and returns when this node
// has applied the change. After an error of ctx the change may still be made.
func (l *Log) changeMembers(ctx context.Context, kind raftpb.ConfChangeType, id uint64, edit func(clusterspec.Member) clusterspec.Member) error {
	return l.makeChange(ctx, kind, func() change {
		m, _ := l.Members().Member(id)
		m.ID = id
		return change{Member: edit(m)}
	})
}

// makeChange is changeMembers for any change. It calls describe when no other change is in flight.
func (l *Log) makeChange(ctx context.Context, kind raftpb.ConfChangeType, describe func() change) error {
	if err := errors.Join(l.check(), ctx.Err()); err != nil {
		return err
	}
	select {
	case <-l.members.changes.one:
		defer func() { l.members.changes.one <- struct{}{} }()
	case <-ctx.Done():
		return ctx.Err()
	case <-l.ended:
		return l.check()
	}
	c := describe()
	return l.whileUnsure(ctx, func() error {
		open, err := l.proposeMember(kind, c)
		if err != nil {
			return err
		}
		defer l.members.changes.forget(open)
		select {
		case err := <-open.outcome:
			return err
		case <-ctx.Done():
			return ctx.Err()
		case <-l.ended:
			return l.check()
		}
	})
}

// whileUnsure repeats fn while it returns ErrUnhealthy or errDropped, for an election
// timeout. A new leader may not have heard from the others yet, nor have applied its
// log, and raft forgets once in that time from whom it has heard.
func (l *Log) whileUnsure(ctx context.Context, fn func() error) error {
	patience := time.NewTimer(l.node.election)
	defer patience.Stop()
	for {
		err := fn()
		if !errors.Is(err, ErrUnhealthy) && !errors.Is(err, errDropped) {
			return err
		}
		select {
		case <-time.After(l.node.tick):
		case <-patience.C:
			return err
		case <-ctx.Done():
			return err
		case <-l.ended:
			return l.check()
		}
	}
}

// proposeMember hands a change to raft, or says why it will not be made.
func (l *Log) proposeMember(kind raftpb.ConfChangeType, c change) (*openChange, error) {
	if _, err := l.Members().after(kind, c); err != nil {
		return nil, err
	}
	var request [8]byte
	_, _ = rand.Read(request[:]) // never fails
	open := &openChange{request: tagRequest(binary.BigEndian.Uint64(request[:])), outcome: make(chan error, 1)}
	c.Request = open.request
	data, err := json.Marshal(c)
	if err != nil {
		return nil, err
	}
	switch {
	case c.Roster.Exists():
		data = append([]byte(rosterPrefix), data...)
	case kind == raftpb.ConfChangeAddLearnerNode && c.Member.Nonvoter:
		data = append([]byte(nonvoterPrefix), data...)
	}
	proposed := make(chan error, 1)
	l.node.inputs.put(func(raw *raft.RawNode) {
		l.members.changes.add(open, raw.BasicStatus().GetTerm())
		proposed <- l.node.proposeChange(l.Members(), &raftpb.ConfChange{Type: kind.Enum(), NodeId: new(c.id()), Context: data}, c.Witness != nil)
	})
	select { // the loop answers at once; without it there is no loop any more
	case err = <-proposed:
	case <-l.ended:
		err = l.check()
	}
	if err != nil {
		l.members.changes.forget(open)
		return nil, err
	}
	return open, nil
}

// proposeChange proposes cc, a change of members, if this node leads and the cluster
// would go on with it. The conditions are those of etcd's strict check, with two
// exceptions: a learner may be added while other nodes are down, and must be up to be
// promoted.
func (n *node) proposeChange(members Members, cc *raftpb.ConfChange, ofWitness bool) error {
	raw := n.raw
	if raw.BasicStatus().RaftState != raft.StateLeader {
		return ErrNotLeader
	}
	voters, up, err := n.checkWitness(cc) // all three count what is there after cc
	if err != nil {
		return err
	}
	kind := cc.GetType()
	old, exists := members.Member(cc.GetNodeId())
	if kind == raftpb.ConfChangeAddLearnerNode && exists { // for the majority, a demotion is a removal
		kind = raftpb.ConfChangeRemoveNode
	}
	started := voters
	for _, m := range members.Members {
		if !m.Learner && (kind != raftpb.ConfChangeRemoveNode || m.ID != cc.GetNodeId()) {
			voters++
			if m.Name != "" {
				started++
			}
		}
	}
	last, subject := uint64(0), tracker.Progress{}
	raw.WithProgress(func(id uint64, typ raft.ProgressType, p tracker.Progress) {
		self := id == raw.BasicStatus().ID
		if self {
			last = p.Match
		}
		if id == cc.GetNodeId() {
			subject = p
		} else if typ == raft.ProgressTypePeer && !n.isWitness(id) && (self || p.RecentActive) {
			up++
		}
	})
	switch kind {
	case raftpb.ConfChangeAddNode:
		alone := voters == 1 // the first other node may be added although it is not up yet
		voters++
		if exists { // a learner is promoted
			alone = false
			started++
			if subject.RecentActive {
				up++
			}
			if !caughtUp(subject.Match, last) {
				return ErrLearnerNotReady
			}
		}
		switch {
		case alone:
		case started < voters/2+1:
			return ErrNotStarted
		case up < voters/2+1:
			return ErrUnhealthy
		}
	case raftpb.ConfChangeRemoveNode:
		switch {
		case old.Learner:
		case started < voters/2+1:
			return ErrNotStarted
		case up < voters/2+1:
			return ErrUnhealthy
		}
	}
	var proposal raftpb.ConfChangeI = cc
	if ofWitness { // in a type of entry that older versions refuse
		proposal = cc.AsV2()
	}
	if err := raw.ProposeConfChange(proposal); err != nil {
		return fmt.Errorf("%w: %w", ErrNotLeader, err) // it is handing the leadership over
	}
	return nil
}

// caughtUp reports whether a learner has enough of the leader's log to be promoted.
func caughtUp(match, last uint64) bool { return match*10 >= last*9 }

// decodeChange returns what an entry changes about the members.
func decodeChange(e *raftpb.Entry) (*raftpb.ConfChange, change, error) {
	cc, c := new(raftpb.ConfChange), change{}
	var err error
	if v2 := new(raftpb.ConfChangeV2); e.GetType() == raftpb.EntryConfChange {
		err = proto.Unmarshal(e.Data, cc)
	} else if err = proto.Unmarshal(e.Data, v2); err == nil && len(v2.Changes) == 1 {
		cc = &raftpb.ConfChange{Type: v2.Changes[0].Type, NodeId: v2.Changes[0].NodeId, Context: v2.Context}
	}
	text := bytes.TrimPrefix(bytes.TrimPrefix(cc.Context, []byte(nonvoterPrefix)), []byte(rosterPrefix))
	if err := errors.Join(err, json.Unmarshal(text, &c)); err != nil {
		return nil, c, fmt.Errorf("%w: a change of the members cannot be decoded: %w", eventlog.ErrCorrupt, err)
	}
	return cc, c, checkRosterFormat(c.Roster)
}

// applyChange applies a change of the members.
func (l *Log) applyChange(ctx context.Context, e *raftpb.Entry) error {
	cc, c, err := decodeChange(e)
	if err != nil {
		return err
	}
	if l.origin.derives {
		l.setOrigin(formatID(c.Request))
	}
	members, refused := l.Members().after(cc.GetType(), c)
	if refused == nil && c.Roster.Exists() {
		if !l.Members().Roster.Exists() {
			l.logger.Info("the cluster has recorded its roster, and compresses its log; release ff0d5a77 no longer reads this node's data")
		}
		l.markRoster(ctx)
	}
	if refused == nil {
		conf := make(chan *raftpb.ConfState, 1)
		l.node.inputs.put(func(raw *raft.RawNode) {
			l.node.useWitness(members.Witness)
			conf <- raw.ApplyConfChange(cc)
		})
		select {
		case l.applied.conf = <-conf:
		case <-ctx.Done():
			return ctx.Err() // the loop has ended: this entry is not applied
		}
		l.members.now.Store(&members)
		l.logChange(cc.GetType(), c)
		l.members.onChange(members)
	}
	l.members.changes.settle(c.Request, refused)
	if slices.Contains(members.Removed, l.id) {
		return eventlog.ErrRemoved
	}
	return nil
}

// changeTexts has the log message of each kind of change.
var changeTexts = map[raftpb.ConfChangeType]string{
	raftpb.ConfChangeAddNode:        "a voting node joined the cluster",
	raftpb.ConfChangeAddLearnerNode: "a learner joined the cluster",
	raftpb.ConfChangeRemoveNode:     "a node was removed from the cluster",
	raftpb.ConfChangeUpdateNode:     "member name or URLs updated",
}

// logChange logs a change of the members. When the Raft log is read again at a
// start, before there is a leader, it is no news.
func (l *Log) logChange(kind raftpb.ConfChangeType, c change) {
	level := logrus.InfoLevel
	if l.Status().Leader == 0 {
		level = logrus.DebugLevel
	}
	switch m := c.Member; {
	case c.id() == 0:
		l.logger.WithField("size", c.Roster.Size).Debug("the roster has changed")
	case m.Nonvoter && kind == raftpb.ConfChangeAddLearnerNode:
		l.logger.WithFields(logrus.Fields{"node": formatID(m.ID), "name": m.Name}).Log(level, "a node serves without a vote")
	case c.Witness == nil:
		l.logger.WithFields(logrus.Fields{"node": formatID(m.ID), "name": m.Name, "peer-urls": m.PeerURLs}).Log(level, changeTexts[kind])
	case kind == raftpb.ConfChangeAddNode:
		l.logger.WithField("witness", c.Witness.Location).Log(level, "the witness was added: either node may fail")
	default:
		l.logger.WithField("witness", c.Witness.Location).Log(level, "the witness was removed")
	}
}
