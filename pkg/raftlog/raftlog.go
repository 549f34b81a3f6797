package raftlog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sirupsen/logrus"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/keelson-io/keelson/internal/base/hints"
	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/cluster/slowleader"
	"github.com/keelson-io/keelson/internal/cluster/ticket"
	"github.com/keelson-io/keelson/internal/cluster/witness"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/space"
	"github.com/keelson-io/keelson/internal/storage/writebehind"
	"github.com/keelson-io/keelson/pkg/drivers/sqlite"
)

// ErrNotLeader: this node cannot append; nothing of the batch is there.
var ErrNotLeader = errors.New("raft: this node is not the leader")

// ErrNotEmpty: the data directory of a node that begins together with others,
// or joins them, has data already.
var ErrNotEmpty = errors.New("raft: the data directory is not empty: a node with data must begin as a cluster of one, to which the others are added")

// ErrInterrupted: Interrupt was called before the log was closed.
var ErrInterrupted = fmt.Errorf("%w: %w", eventlog.ErrClosed, eventlog.ErrInterrupted)

var errNoAnswer = errors.New("raft: no leader has answered: this node is cut off from the majority of the nodes, or an election is in progress")

var errBehind = errors.New("raft: this node lacks recent writes")

// Transport carries messages between nodes.
type Transport interface {
	// Send sends each message to the node that it names (To). It does not block; a
	// message may be lost, late or repeated, but not changed. For a MsgSnap it passes
	// what WriteSnapshot writes to that node's ReadSnapshot, and then calls
	// ReportSnapshot.
	Send(messages []*raftpb.Message)

	// Probe sends a probe to the node that it names. The report is nil if that node makes none.
	Probe(ctx context.Context, p slowleader.Probe) (*slowleader.Report, error)
}

// Options are those of Open.
type Options struct {
	// Dir is the data directory: the database, and the Raft log in "raft".
	Dir string

	// WALDir is a directory for the WAL, on another disk; if it is empty, the WAL
	// stays where it is: in Dir if the node is new.
	WALDir string

	// Cluster and ID name the cluster and this node in it; neither is 0.
	Cluster, ID uint64

	// Members are those of a new cluster, the same on each of them, in order of their
	// ids; none if this node joins an existing cluster. They count for nothing once
	// there is a Raft log.
	Members []clusterspec.Member

	// OnMembers hears of the members at Open, and of every change of them,
	// before any node may count on it. It does not block.
	OnMembers func(Members)

	// Transport reaches the other nodes.
	Transport Transport

	// HeartbeatInterval is how often the leader is heard. After
	// ElectionTimeout without, the others elect a new one.
	HeartbeatInterval, ElectionTimeout time.Duration

	// SnapshotCount is the largest number of entries between two marks.
	SnapshotCount uint64

	// ForcedBump is how far ForceNewCluster raises the revision if it leaves other members behind.
	ForcedBump int64

	// Space watches the disk that Dir is on; nil: nobody does.
	Space *space.Watch

	// Logger is logrus's standard logger unless set.
	Logger *logrus.Entry

	// Actions can forbid, and records, the replacement of a slow leader. If it is nil, that is allowed.
	Actions *jobs.Actions

	// OnSync and OnDatabaseWrite, if not nil, receive the duration of each sync of entries to the
	// Raft log, and of each transaction in the database. They must not block.
	OnSync, OnDatabaseWrite func(took time.Duration)

	// OpenWitness lets internal/cluster pass its S3 settings. If it is nil, only the AWS variables apply.
	OpenWitness func(location string) witness.Bucket
}

// writeDelay is how long applied batches may collect before the database gets them.
const writeDelay = 50 * time.Millisecond

// Log is a node's copy of the log. Its state is in groups, each in the file that works
// on it; their types say which goroutine or lock owns them.
type Log struct {
	id, cluster uint64
	logger      *logrus.Entry
	ending      // ending.go

	local  *sqlite.Log      // the database; it may lack what behind has
	behind *writebehind.Log // the newest batches with it
	node   *node            // node.go

	proposals proposals                // proposals.go
	applied   applied                  // apply.go
	reads     reads                    // read.go
	members   membership               // members.go
	origin    origin                   // origin.go
	meeting   sync.Mutex               // held by checkIncarnations
	snapshots snapshots                // snapshot.go
	avoided   atomic.Pointer[[]uint64] // by HandOver; leadership.go
}

var _ eventlog.Log = (*Log)(nil)

// Open opens a node's data. The node takes part in its cluster after Load.
func Open(ctx context.Context, opt Options) (*Log, error) {
	if err := opt.complete(); err != nil {
		return nil, err
	}
	id := Identity{Cluster: opt.Cluster, Node: opt.ID}
	if err := checkRetired(opt.Dir); err != nil {
		return nil, err
	}
	// The next steps change files, and sqlite.Open takes the lock only afterwards.
	if err := sqlite.CheckImport(sqlite.ImportOptions{Dir: opt.Dir, Replace: true}); errors.Is(err, sqlite.ErrLocked) {
		return nil, fmt.Errorf("open %s: %w", opt.Dir, errors.Unwrap(err))
	}
	if err := findWAL(opt, id); err != nil {
		return nil, err
	}
	if err := installSnapshot(opt.Dir, id); err != nil {
		return nil, err
	}
	if err := cmp.Or(checkLostDatabase(opt.Dir), CheckDatabaseWAL(ctx, opt.Dir)); err != nil {
		return nil, err
	}
	local, err := sqlite.Open(ctx, sqlite.Options{
		Dir:         opt.Dir,
		Synchronous: sqlite.UnsafeLosesAcknowledgedWritesOnPowerCut, // the WAL has them
		Space:       opt.Space,
		Logger:      opt.Logger,
	})
	if err != nil {
		return nil, err
	}
	err = checkNew(ctx, local, opt)
	if err == nil {
		err = local.CheckPages() // else a node that joins would not get it, but late
	}
	if err != nil {
		return nil, errors.Join(err, local.Close())
	}
	d, err := openAndReport(opt, id, Members{Members: opt.Members})
	if err != nil {
		return nil, errors.Join(err, local.Close())
	}
	if err := createIncarnation(d.dir, opt.ID); err != nil { // a full disk must not prevent a start
		opt.Logger.WithError(err).Warn("this node has no incarnation: the other nodes may not notice if it loses its data")
	}
	d.space = opt.Space
	if at, elsewhere := walOf(d.dir); elsewhere { // which opt.Space does not watch
		d.missed = func() {
			opt.Logger.WithField("directory", filepath.Dir(at)).Error("the disk of the Raft log is full: this node takes no writes until there is space")
		}
	}
	// A write is acknowledged before it reaches the database. On a full disk, the first append sets the mark.
	if err := local.MarkInUse(ctx); err != nil && !isFull(err) {
		return nil, errors.Join(err, d.close(), local.Close())
	}
	l, err := newLog(local, d, opt)
	if err != nil {
		return nil, errors.Join(err, d.close(), local.Close())
	}
	return l, nil
}

// checkNew refuses data that the other nodes of a new cluster do not have, or
// that those of one which this node joins would replace.
func checkNew(ctx context.Context, local *sqlite.Log, opt Options) error {
	_, known, err := Identify(opt.Dir)
	if err != nil || known || len(opt.Members) == 1 {
		return err
	}
	if head, err := local.Head(ctx); err != nil || head > 0 {
		return errors.Join(err, hints.NotEmpty.Errorf("%w: %s", ErrNotEmpty, opt.Dir))
	}
	return nil
}

func (opt *Options) complete() error {
	if opt.Logger == nil {
		opt.Logger = logrus.NewEntry(logrus.StandardLogger())
	}
	if opt.HeartbeatInterval == 0 {
		opt.HeartbeatInterval = clusterspec.DefaultHeartbeatInterval
	}
	if opt.ElectionTimeout == 0 {
		opt.ElectionTimeout = clusterspec.DefaultElectionTimeout
	}
	if opt.OnMembers == nil {
		opt.OnMembers = func(Members) {}
	}
	if opt.OnSync == nil {
		opt.OnSync = func(time.Duration) {}
	}
	if opt.OpenWitness == nil {
		opt.OpenWitness = witness.Open
	}
	if opt.SnapshotCount == 0 {
		opt.SnapshotCount = clusterspec.DefaultSnapshotCount
	}
	switch {
	case opt.Cluster == 0 || opt.ID == 0 || raft.IsLocalMsgTarget(opt.ID):
		return fmt.Errorf("raft: %x cannot be the id of a node of cluster %x", opt.ID, opt.Cluster)
	case !slices.IsSortedFunc(opt.Members, func(a, b clusterspec.Member) int { return cmp.Compare(a.ID, b.ID) }):
		return errors.New("raft: the members are not in order of their ids")
	case len(opt.Members) > 0 && !slices.ContainsFunc(opt.Members, func(m clusterspec.Member) bool { return m.ID == opt.ID }):
		return fmt.Errorf("raft: node %x is not a member of its cluster", opt.ID)
	case opt.HeartbeatInterval < 0 || opt.ElectionTimeout < 5*opt.HeartbeatInterval:
		return fmt.Errorf("raft: the election timeout %v must be at least five times the heartbeat interval %v", opt.ElectionTimeout, opt.HeartbeatInterval)
	}
	return nil
}

func newLog(local *sqlite.Log, d *disk, opt Options) (*Log, error) {
	head, err := local.State(context.Background())
	if err == nil {
		err = d.leadsTo(head.Position)
	}
	if err == nil {
		err = d.checkSameWrites(local)
	}
	if err == nil {
		err = d.noteApplied(head.Position)
	}
	if err != nil {
		return nil, err
	}
	snapshot, err := d.mem.Snapshot()
	if err != nil {
		return nil, err
	}
	n, err := newNode(d, opt)
	if err != nil {
		return nil, err
	}
	l := &Log{
		local:     local,
		behind:    writebehind.New(local, head),
		node:      n,
		logger:    opt.Logger,
		id:        opt.ID,
		cluster:   opt.Cluster,
		ending:    ending{ended: make(chan struct{})},
		proposals: proposals{one: newToken()},
		applied: applied{
			index: newProgress(snapshot.GetMetadata().GetIndex()),
			term:  snapshot.GetMetadata().GetTerm(),
			conf:  snapshot.GetMetadata().GetConfState(),
			marks: marks{every: opt.SnapshotCount},
		},
		members: membership{onChange: opt.OnMembers, changes: changes{one: newToken()}},
	}
	l.tickets = ticket.NewBook(l.referencedValues)
	l.origin.load(d)
	l.reads.init(opt, l.askAgain)
	l.members.now.Store(&d.members)
	l.members.onChange(d.members)
	n.apply, n.onRead, n.writing = l.applyEntries, l.confirmRead, l.behind.Writing
	n.onTick, n.onWithdrawal = l.askWithdrawal, l.stepWithdrawal
	d.relieve = l.relieve
	n.receiving = func() bool { return l.snapshots.expected.Load() > 0 }
	n.applied = func() uint64 {
		index, _ := l.applied.index.now()
		return index
	}
	l.behind.Delay, l.behind.OnWrite = writeDelay, opt.OnDatabaseWrite
	// A node that has made promises to others keeps its database current: that reveals a Raft log
	// that has lost its end (leadsTo).
	l.behind.Patient = func() bool { return len(l.Members().Members) == 1 }
	l.behind.Relieve = func(ctx context.Context) {
		d.lend()
		l.relieve(ctx)
	}
	n.voters, n.stuck = func() []uint64 { return l.Members().ids(false) }, l.stuck
	return l, nil
}

// Load implements eventlog.Log. The node begins to take part in its cluster.
func (l *Log) Load(ctx context.Context, fn func(*eventlog.Record) error) (eventlog.Head, error) {
	if err := l.check(); err != nil {
		return eventlog.Head{}, err
	}
	head, err := l.behind.Load(ctx, fn)
	if err != nil {
		return head, err
	}
	run, cancel := context.WithCancel(context.WithoutCancel(ctx))
	l.cancel = cancel
	for job, fn := range map[jobs.Job]func(context.Context) error{
		jobs.Raft: l.node.run, jobs.WriteBehind: l.behind.Run, jobs.FileCheck: l.node.disk.watchWAL, jobs.Supervise: l.watchDatabase,
	} {
		l.stopped.Go(func() {
			jobs.Do(job, func() {
				if err := fn(run); err != nil {
					l.stop(err)
				}
			})
		})
	}
	return head, nil
}

// watchDatabase returns the database's failure, since a checkpoint may fail while nobody waits.
func (l *Log) watchDatabase(ctx context.Context) error {
	select {
	case <-l.local.Failed():
		return l.local.Err()
	case <-ctx.Done():
		return nil
	}
}

// Step takes a message that another node's Transport has sent.
func (l *Log) Step(m *raftpb.Message) error {
	if err := l.check(); err != nil {
		return err
	}
	return l.node.step(m)
}

// Unreachable says that a message to node id was lost.
func (l *Log) Unreachable(id uint64) {
	if l.check() == nil {
		l.node.inputs.put(func(raw *raft.RawNode) { raw.ReportUnreachable(id) })
		l.unreachable(id)
	}
}

// ReportSnapshot says whether node id has received a snapshot that its leader's
// Transport was to send (MsgSnap): WriteSnapshot's.
func (l *Log) ReportSnapshot(id uint64, received bool) {
	outcome := raft.SnapshotFinish
	if !received {
		outcome = raft.SnapshotFailure
	}
	if l.check() == nil {
		l.node.inputs.put(func(raw *raft.RawNode) { raw.ReportSnapshot(id, outcome) })
	}
}

// Append implements eventlog.Log, on the leader: ErrNotLeader elsewhere. The
// batch is durable on a majority of the nodes, and applied on this one, when it
// returns nil. While no majority answers it waits.
func (l *Log) Append(ctx context.Context, batch *eventlog.Batch) error {
	return l.exclusively(ctx, func() error {
		base, err := l.checkBase(batch, nil)
		if err != nil {
			return err
		}
		commit := func() error {
			p, err := l.propose(batch, base)
			if err != nil {
				return err
			}
			return l.await(ctx, p)
		}
		if hook := l.proposals.onAppend; hook != nil {
			return hook(commit)
		}
		return commit()
	})
}

// exclusively runs fn while nobody else proposes a batch.
func (l *Log) exclusively(ctx context.Context, fn func() error) error {
	if err := errors.Join(l.check(), ctx.Err()); err != nil {
		return err
	}
	select {
	case <-l.proposals.one:
		defer func() { l.proposals.one <- struct{}{} }()
	case <-ctx.Done():
		return ctx.Err()
	case <-l.ended:
		return l.check()
	}
	return fn()
}

// checkBase fails unless batch follows the proposal after, or the head if that is nil.
func (l *Log) checkBase(batch *eventlog.Batch, after *proposal) (base, error) {
	b := base{after: after, term: l.proposals.quietTerm()} // before the head is read
	head := l.behind.Now()
	if after != nil {
		head.Position, head.Seq = after.position, after.seq
	}
	if head.Position != batch.Base {
		return b, fmt.Errorf("%w: the log is at position %d, the batch is based on %d", eventlog.ErrStale, head.Position, batch.Base)
	}
	return b, batch.Check(head.Seq) // every node would fail at it
}

// await waits for the fate of p.
func (l *Log) await(ctx context.Context, p *proposal) (err error) {
	select {
	case <-p.done:
		return p.outcome
	case <-ctx.Done():
		err = ctx.Err()
	case <-l.ended:
		err = l.check()
	}
	if !l.proposals.abandon(p) {
		select {
		case <-p.done:
			return p.outcome
		case <-l.ended:
			l.stopped.Wait() // whoever applies it has stopped
			err = l.check()
		}
	}
	return fmt.Errorf("%w: %w", eventlog.ErrUnknown, err)
}

// propose hands batch to raft, or says why nothing of it will ever be there.
func (l *Log) propose(batch *eventlog.Batch, on base) (*proposal, error) {
	entry := entryOf(batch)
	if l.Members().Roster.Exists() { // whoever reads a roster reads packed batches
		entry.Data = eventlog.PackBatch(entry.Data)
	}
	type answer struct {
		p   *proposal
		err error
	}
	answers := make(chan answer, 1)
	l.node.inputs.put(func(raw *raft.RawNode) {
		select {
		case <-l.ended: // its author may have gone already
			return
		default:
		}
		s := raw.BasicStatus()
		if s.RaftState != raft.StateLeader {
			answers <- answer{err: ErrNotLeader}
			return
		}
		if err := l.proposals.gate.Admit(s.GetTerm(), batch.Receipts); err != nil {
			answers <- answer{err: fmt.Errorf("%w: %w", eventlog.ErrRejected, err)}
			return
		}
		p, err := l.proposals.add(batch, s.GetTerm(), on)
		if err != nil {
			answers <- answer{err: err}
			return
		}
		if err := raw.Step(&raftpb.Message{Type: raftpb.MsgProp.Enum(), From: &s.ID, Entries: []*raftpb.Entry{entry}}); err != nil {
			l.proposals.settle(p.id, err)
			answers <- answer{err: fmt.Errorf("%w: %w", ErrNotLeader, err)}
			return
		}
		answers <- answer{p: p}
	})
	// The loop answers at once; without it there is no loop any more.
	select {
	case a := <-answers:
		return a.p, a.err
	case <-l.ended:
		return nil, fmt.Errorf("%w: %w", eventlog.ErrUnknown, l.check())
	}
}

// Tail implements eventlog.Log. After an Append with ErrUnknown it waits until
// the batch is there or never will be.
func (l *Log) Tail(ctx context.Context, after eventlog.Position, limit int) ([]eventlog.Batch, error) {
	if err := errors.Join(l.check(), ctx.Err()); err != nil {
		return nil, err
	}
	if err := l.proposals.settled(ctx, l.ended); err != nil {
		return nil, err
	}
	if err := l.check(); err != nil {
		return nil, err
	}
	return l.behind.Tail(ctx, after, limit)
}

// Follow calls notify with the position of what is applied whenever that may
// have grown, until ctx ends.
func (l *Log) Follow(ctx context.Context, notify func(eventlog.Position)) error {
	for ctx.Err() == nil {
		_, grown := l.applied.index.now()
		if err := l.local.Err(); err != nil {
			return err
		}
		notify(l.behind.Head())
		select {
		case <-grown:
		case <-ctx.Done():
		}
	}
	return nil
}

// Values implements eventlog.Log.
func (l *Log) Values(ctx context.Context, seqs []int64, loan *eventlog.Loan) ([][]byte, error) {
	if err := l.check(); err != nil {
		return nil, err
	}
	l.node.vitals.values.Begin(l.node.now())
	defer func() { l.node.vitals.values.End(l.node.now()) }()
	return l.behind.Values(ctx, seqs, loan)
}

// Records implements eventlog.Log.
func (l *Log) Records(ctx context.Context, seqs []int64) ([]eventlog.Record, []int64, error) {
	if err := l.check(); err != nil {
		return nil, nil, err
	}
	if err := l.flush(ctx); err != nil {
		return nil, nil, err
	}
	return l.local.Records(ctx, seqs)
}

// flush brings everything that is applied to the database. An ErrFull is not final.
func (l *Log) flush(ctx context.Context) error {
	err := l.behind.Flush(ctx)
	if err != nil && !isFull(err) && ctx.Err() == nil && !l.closed.Load() {
		l.stop(err)
	}
	return err
}

// Compact implements eventlog.Log. Every node deletes for itself.
func (l *Log) Compact(ctx context.Context, seqs []int64) error {
	if err := errors.Join(l.check(), ctx.Err()); err != nil {
		return err
	}
	if err := l.flush(ctx); err != nil { // else it does not know yet what may be deleted
		return err
	}
	if err := l.awaitReaders(ctx); err != nil {
		return err
	}
	return l.local.Compact(ctx, seqs)
}

// Size implements eventlog.Log: that of the database.
func (l *Log) Size() eventlog.Size { return l.behind.Size() }

// LocalStats are the figures of this node's database.
func (l *Log) LocalStats() sqlite.Stats { return l.local.Stats() }

// Defragment implements eventlog.Log, on this node.
func (l *Log) Defragment(ctx context.Context, c eventlog.Cleanup) error {
	if err := l.check(); err != nil {
		return err
	}
	return l.local.Defragment(ctx, c)
}
