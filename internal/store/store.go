package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sirupsen/logrus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/base/share"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/pipeline"
	"github.com/keelson-io/keelson/internal/eventlog/rebase"
	"github.com/keelson-io/keelson/internal/history/archive"
	"github.com/keelson-io/keelson/internal/history/pack"
	"github.com/keelson-io/keelson/internal/purge"
)

// Options are the settings of a Store.
type Options struct {
	Logger *logrus.Entry
	// CacheBytes bounds the values kept in memory; 0 means DefaultCacheBytes.
	CacheBytes int64
	// CacheGrown is how far that bound may grow with the data: the cache may then hold a
	// quarter of what the log holds. The bound does not grow if CacheGrown is less than
	// CacheBytes.
	CacheGrown int64
	// CacheExpiry is how often values that were neither read nor written for that long
	// leave the cache; 0 means never.
	CacheExpiry time.Duration
	// QueueBytes bounds the memory of the writes in the queue and in the present batch.
	// PrevBytes bounds the previous values in the events of one batch. 0 means 128 MiB and
	// 64 MiB.
	QueueBytes, PrevBytes int64
	// QuotaBytes is how much the log may hold before the NOSPACE alarm is raised. 0 or less
	// means no limit.
	QuotaBytes int64

	// CompactEarly makes the store compact before old versions fill the quota. Only current keys
	// then count toward it.
	CompactEarly bool
	// UserQuotaBytes bounds each range of keys that a user may write: the user's writes to
	// a full range are refused. 0 or less means no limit.
	UserQuotaBytes int64
	// UserLeases is how many leases a user may have while authentication is on. 0 or less
	// means no limit.
	UserLeases int
	// ChunkBytes is the approximate size of RangeStream's chunks; 0 means
	// DefaultChunkBytes.
	ChunkBytes int
	// RequestTimeout is roughly how long a write or a fence waits for the log before it
	// fails with ErrTimeout; 0 means no limit.
	RequestTimeout time.Duration
	// Patient, if set, lets a write whose context has a deadline wait until then. It is asked each time that
	// RequestTimeout has passed, and ends the wait by returning false.
	Patient func() bool
	// DiskFull reports whether the disk is full. While it is, the alarm NOSPACE is raised,
	// without a record in the log. DiskFull is called for every batch. nil means that the
	// disk is never full.
	DiskFull func() bool
	// Sync is for a log whose Append may return before the batch is durable, and otherwise nil. It
	// waits until a position is durable. Lease renewals and Events are acknowledged without it.
	Sync func(context.Context, eventlog.Position) error
	// Archive keeps the versions of keys that compactions free; nil: nobody does.
	Archive *archive.Archive
	// HistoryEditor is archive.Opened.Editor, which a shared log supplies.
	HistoryEditor archive.Editor
	// Purges is for keelson's own use, and may be nil.
	Purges *purge.Ledger
	// Now is the clock of the times that records get; nil is time.Now.
	Now func() time.Time
	// MemberID names this member in the alarms it raises.
	MemberID uint64
	// TokenTTL is how long a simple token lives after its last use; 0 means
	// auth.DefaultTokenTTL.
	TokenTTL time.Duration
	// Admit is called before a response takes memory, with what the response will need. It
	// may wait, and its error ends the request. For a transaction it is first called with
	// an estimate. A second call with the same context replaces the first.
	Admit func(context.Context, Need) error
	// AppendInTurn is used while other servers compete for the log. Without it, a busy server
	// can starve this one.
	AppendInTurn eventlog.TurnFunc
	// AppendRebased, if the log has it, spares most of these turns.
	AppendRebased rebase.Func
	// Pipeline takes the batches; nil means pipeline.Synchronous.
	Pipeline pipeline.Log

	// OnCommit is called for every batch that this store has given to the log, with the
	// number of its requests and records, and how long the log took.
	OnCommit func(requests, records int, took time.Duration)
	// OnCompact is called when the records that compactions have freed are deleted, with
	// their number and how long that took.
	OnCompact func(records int, took time.Duration)
}

// DefaultCacheBytes is the bound of the value cache if none is given.
const DefaultCacheBytes = 64 << 20

// Listener is told what batches change. Either function may be nil. Neither may block, and their calls may overlap.
type Listener struct {
	// OnApply is called for every batch that is applied after Open, in log order. Readers
	// can see the state of the batch by then. Its writers, Fence and Reach are answered
	// only afterwards.
	OnApply func(Applied)
	// WantsPrev is asked for every batch whether its events need a PrevKv, which may have
	// to be read from the log; nil means that they do.
	WantsPrev func() bool
}

// Applied is what a batch has changed.
type Applied struct {
	Revision int64 // the current main revision after the batch
	// Events are all changes, in order of (main, sub). They are shared and read-only. Kv is
	// complete. PrevKv is set if there was a previous version that is not compacted, unless
	// NoPrev is true. Events is empty if the events would take too much memory: History has
	// them.
	Events  []*mvccpb.Event
	NoPrev  bool    // WantsPrev was false
	Granted []Lease // granted leases that still exist
	Revoked []int64 // leases that no longer exist

	AuthChanged bool // users or roles have changed, or authentication was turned on or off
}

// Store is a revisioned key-value store on a log. Its methods are safe for concurrent
// use. Those that change something wait until Run is called.
type Store struct {
	log           eventlog.Log
	opt           Options
	jumps         []pack.Gap // at Open
	values        *values
	published     atomic.Pointer[published]
	queue         *queue
	flights       flights
	timeout       sharedTimeout
	deleter       *deleter
	unsynced      unsynced
	tokens        *auth.Tokens
	cursors       cursorCache
	prefetchKey   chan string     // the key of a get whose value was not cached; 1 buffered
	prefetchSkips atomic.Int64    // cache misses to ignore before the next prefetch
	hashSlot      chan struct{}   // holds a token while a HashKV is in flight
	purges        *purge.Ledger   // never nil
	stopping      <-chan struct{} // set by Run, for the committer; closed when its context ends
	listener      Listener        // set by Run, for the committer
	wanted        atomic.Int64    // the highest position that was passed to Notify
	contention    contention      // owned by the committer
	quotaNotices  share.Notices   // about users with a full quota
	earlyNotices  jobs.Limiter    // about early compactions
	diskRoom      atomic.Int64    // for old versions
	pacer         *pacer          // for Options.CompactEarly
	leaseNotices  share.Notices   // about users with too many leases
}

// published is a state that readers may see.
type published struct {
	state
	notified chan struct{} // closed when OnApply has returned
	next     chan struct{} // closed when the next state is published
}

// Open loads log into a new Store, which does not change until Run is called. Open
// takes time in proportion to the number of records.
func Open(ctx context.Context, log eventlog.Log, opt Options) (*Store, error) {
	if opt.Logger == nil {
		opt.Logger = logrus.NewEntry(logrus.StandardLogger())
	}
	opt.CacheBytes = cmp.Or(opt.CacheBytes, DefaultCacheBytes)
	opt.QueueBytes = cmp.Or(opt.QueueBytes, maxQueuedBytes)
	opt.PrevBytes = cmp.Or(opt.PrevBytes, maxPrevBytes)
	opt.ChunkBytes = cmp.Or(opt.ChunkBytes, DefaultChunkBytes)
	if opt.Pipeline == nil {
		opt.Pipeline = pipeline.Synchronous{Log: log}
	}
	if opt.DiskFull == nil {
		opt.DiskFull = func() bool { return false }
	}
	if opt.Now == nil {
		opt.Now = time.Now
	}
	if opt.Admit == nil {
		opt.Admit = func(context.Context, Need) error { return nil }
	}
	if opt.OnCommit == nil {
		opt.OnCommit = func(int, int, time.Duration) {}
	}
	if opt.OnCompact == nil {
		opt.OnCompact = func(int, time.Duration) {}
	}
	st := newState()
	st = st.edit()
	loading := loader{state: &st}
	head, err := log.Load(ctx, loading.load)
	if err != nil {
		return nil, fmt.Errorf("loading the log: %w", err)
	}
	if head.Position < st.position || head.Seq < st.seq {
		return nil, fmt.Errorf("loading the log: %w: the head %+v is before record %d", eventlog.ErrCorrupt, head, st.seq)
	}
	st.position, st.seq = head.Position, head.Seq
	st.revision = max(st.revision, head.Revision)

	s := &Store{
		log:         log,
		opt:         opt,
		jumps:       loading.jumps,
		values:      &values{cache: newValueCache(opt.CacheBytes), log: log, logger: opt.Logger},
		queue:       newQueue(opt.QueueBytes),
		pacer:       newPacer(),
		timeout:     sharedTimeout{limit: opt.RequestTimeout},
		prefetchKey: make(chan string, 1),
		hashSlot:    make(chan struct{}, 1),
		purges:      cmp.Or(opt.Purges, new(purge.Ledger)),
		tokens:      auth.NewTokens(opt.TokenTTL),
	}
	loaded := &syncPoint{st.position, st.revision}
	s.unsynced.ordinary.Store(loaded)
	s.unsynced.durable.Store(loaded)
	s.diskRoom.Store(math.MaxInt64)
	s.sizeCache()
	s.deleter = newDeleter(log, opt.Logger)
	s.deleter.onCompact = opt.OnCompact
	if opt.Archive != nil {
		opt.Archive.Open(ctx, loading.opened(opt.HistoryEditor))
		s.deleter.archive = opt.Archive
		s.deleter.sync = func(ctx context.Context) error { return s.Sync(ctx, s.Position()) }
	}
	told := make(chan struct{})
	close(told) // listeners begin with this state
	s.published.Store(&published{state: st, notified: told, next: make(chan struct{})})
	for _, a := range st.alarms {
		s.logAlarm(a, true)
	}
	return s, nil
}

// Run commits writes until ctx ends. Then it refuses new ones, commits those in the
// queue, and returns nil. If the log has failed or is corrupt, Run returns an error at
// once: the process should stop.
//
// Nothing changes between Open and Run. A listener that is made in between, from
// Revision and Leases, therefore misses nothing.
func (s *Store) Run(ctx context.Context, listener Listener) error {
	s.listener, s.stopping = listener, ctx.Done()
	// The deleter continues after ctx has ended, until the committer has stopped.
	background, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	commit := func(context.Context) error {
		defer stop()
		return s.commitLoop(ctx)
	}
	deleteCompacted := func(ctx context.Context) error {
		err := s.deleter.run(ctx)
		if err != nil {
			s.queue.fail(err)
		}
		return err
	}
	expire := func(ctx context.Context) { s.values.cache.expireEvery(ctx, s.opt.CacheExpiry) }
	return jobs.Start(background, nil,
		jobs.Fallible(jobs.Write, commit),
		jobs.Loop(jobs.Prefetch, s.prefetchLoop),
		jobs.Loop(jobs.CacheExpiry, expire).If(s.opt.CacheExpiry > 0),
		jobs.Fallible(jobs.Compaction, deleteCompacted),
	).Wait()
}

// Notify says that another instance may have moved the log's head to position. The
// store then catches up at once, and not only with its next write or fence. Notify does
// not block.
func (s *Store) Notify(position eventlog.Position) {
	if position > s.published.Load().position {
		for old := s.wanted.Load(); old < int64(position) && !s.wanted.CompareAndSwap(old, int64(position)); {
			old = s.wanted.Load()
		}
		s.queue.wakeUp()
	}
}

// current returns the newest state.
func (s *Store) current() *state { return &s.published.Load().state }

// Fence waits until reads of this store show every write that any instance had
// acknowledged before the call, and until OnApply was told of these writes.
func (s *Store) Fence(ctx context.Context) error {
	start := time.Now()
	head, err := s.log.Head(ctx)
	if err != nil {
		return fromLogError(err)
	}
	if err := s.waitApplied(ctx, head, 0, &s.timeout); err != nil {
		return err
	}
	s.tokens.CaughtUp(start)
	return nil
}

// Reach waits until reads of this store show revision, and OnApply has been called for it.
func (s *Store) Reach(ctx context.Context, revision int64) error {
	return s.waitApplied(ctx, 0, revision, &sharedTimeout{})
}

// recheckHead is how long a fence waits for a position before it asks again: the head may have been provisional, and dropped.
const recheckHead = time.Second

// waitApplied waits until the published state has reached both position and revision, or
// until timeout expires.
func (s *Store) waitApplied(ctx context.Context, position eventlog.Position, revision int64, timeout *sharedTimeout) error {
	var expired <-chan struct{} // one timeout for the whole wait
	for {
		p := s.published.Load()
		if p.position >= position && p.revision >= revision {
			<-p.notified
			return nil
		}
		if expired == nil {
			expired = timeout.expired()
		}
		var doubt <-chan time.Time
		if p.position < position {
			doubt = time.After(recheckHead)
		}
		s.Notify(max(position, p.position+1))
		select {
		case <-p.next:
		case <-doubt:
			if head, err := s.log.Head(ctx); err == nil {
				position = min(position, head)
			}
		case <-ctx.Done():
			return ctx.Err()
		case <-expired:
			return ErrTimeout
		case <-s.queue.stopped:
			return ErrStopped
		}
	}
}

// loadTxnValues reserves memory for the ranges of a transaction, and builds their pairs.
func (s *Store) loadTxnValues(ctx context.Context, parts ...rangeResult) error {
	var need Need
	for i := range parts {
		need = need.plus(parts[i].need())
	}
	if err := s.opt.Admit(ctx, need); err != nil {
		return err
	}
	for i := range parts {
		if err := s.values.fill(ctx, parts[i].buildKVs()); err != nil {
			return err
		}
	}
	return nil
}

// Put answers a put request. The put is durable when the error is nil.
func (s *Store) Put(ctx context.Context, r *pb.PutRequest) (*pb.PutResponse, error) {
	if err := s.throttle(ctx, putCost(r)); err != nil {
		return nil, err
	}
	return submitFor(ctx, s, int64(len(r.Key)+len(r.Value)), func(ev *evaluation) (*pb.PutResponse, error) { return ev.put(r) })
}

// DeleteRange answers a delete request; it is durable when the error is nil.
func (s *Store) DeleteRange(ctx context.Context, r *pb.DeleteRangeRequest) (*pb.DeleteRangeResponse, error) {
	left, st := workLimit(math.MaxInt64), s.current()
	if err := s.opt.Admit(ctx, st.deleteNeed(r, &left)); err != nil {
		return nil, err
	}
	return submitFor(ctx, s, int64(len(r.Key))+min(st.scanCost(r.Key, r.RangeEnd), s.opt.QueueBytes/2), func(ev *evaluation) (*pb.DeleteRangeResponse, error) { return ev.deleteRange(r) })
}

// Txn answers a transaction. Its changes are durable when the error is nil.
func (s *Store) Txn(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	if readOnly, serializable := isReadOnly(r); readOnly {
		if !serializable {
			if err := s.Fence(ctx); err != nil {
				return nil, err
			}
		}
		return s.ReadTxn(ctx, r)
	}
	cost := txnCost(r)
	if err := s.throttle(ctx, cost); err != nil {
		return nil, err
	}
	left, st := workLimit(maxTxnKeys), s.current()
	if err := s.opt.Admit(ctx, st.txnNeed(r, &left)); err != nil {
		return nil, err
	}
	return submitFor(ctx, s, cost+min(st.txnScanCost(r), s.opt.QueueBytes/2), func(ev *evaluation) (*pb.TxnResponse, error) {
		ev.origin.txn = r
		return ev.txn(r)
	})
}

// ReadTxn answers a transaction that has only ranges, without a fence.
func (s *Store) ReadTxn(ctx context.Context, r *pb.TxnRequest) (resp *pb.TxnResponse, err error) {
	left := workLimit(maxTxnKeys)
	if err := s.opt.Admit(ctx, s.current().txnNeed(r, &left)); err != nil {
		return nil, err
	}
	err = s.retryOnCompaction(ctx, func(st *state) error {
		var parts []rangeResult
		err := st.check(ctx)
		if err != nil {
			return err
		}
		if resp, parts, err = readOnlyTxn(st, r, s.valueReader(ctx)); err != nil {
			return err
		}
		return s.loadTxnValues(ctx, parts...)
	})
	return resp, err
}

// Compact hides the revisions that a compaction at r.Revision frees. If r.Physical is
// set, it also waits until they are deleted.
func (s *Store) Compact(ctx context.Context, r *pb.CompactionRequest) (*pb.CompactionResponse, error) {
	resp, err := submitFor(ctx, s, 0, func(ev *evaluation) (*pb.CompactionResponse, error) {
		return &pb.CompactionResponse{Header: ev.header()}, ev.compact(r.Revision)
	})
	if err != nil {
		return nil, err
	}
	if r.Physical {
		if err := s.Deleted(ctx, r.Revision); err != nil {
			return nil, err
		}
	}
	return resp, nil
}

// Deleted waits until the log has none of the records that a compaction at revision
// frees. In a cluster each node deletes them for itself.
func (s *Store) Deleted(ctx context.Context, revision int64) error {
	return s.deleter.wait(ctx, revision)
}

// Alarm raises, disarms or lists alarms. quota is that of the member whose quota raises NOSPACE, or 0 for a client's request.
func (s *Store) Alarm(ctx context.Context, r *pb.AlarmRequest, quota int64) (*pb.AlarmResponse, error) {
	if r.Action == pb.AlarmRequest_GET {
		if err := s.Fence(ctx); err != nil {
			return nil, err
		}
		resp := &pb.AlarmResponse{}
		for _, a := range s.Alarms() {
			if r.Alarm == pb.AlarmType_NONE || r.Alarm == a.Alarm {
				resp.Alarms = append(resp.Alarms, a)
			}
		}
		resp.Header = &pb.ResponseHeader{Revision: s.current().revision}
		return resp, nil
	}
	if r.Action == pb.AlarmRequest_DEACTIVATE && r.Alarm == pb.AlarmType_NOSPACE && s.opt.DiskFull() {
		s.opt.Logger.Warn("the alarm NOSPACE cannot be disarmed while the disk is full: free space on the disk, and the alarm clears")
	}
	return submitFor(ctx, s, 0, func(ev *evaluation) (*pb.AlarmResponse, error) {
		alarms := ev.alarm(r, quota)
		return &pb.AlarmResponse{Header: ev.header(), Alarms: alarms}, nil
	})
}

// Alarms returns the raised alarms: those in the log, and NOSPACE if the disk is full.
func (s *Store) Alarms() []*pb.AlarmMember {
	var all []*pb.AlarmMember
	full := alarm{member: s.opt.MemberID, alarm: int32(pb.AlarmType_NOSPACE)}
	alarms := s.current().alarms
	if s.opt.DiskFull() && !slices.ContainsFunc(alarms, full.same) {
		alarms = append(slices.Clip(alarms), full)
	}
	for _, a := range alarms {
		all = append(all, &pb.AlarmMember{MemberID: a.member, Alarm: pb.AlarmType(a.alarm)})
	}
	return all
}

// Revision returns the current and the compact revision; the latter is -1
// before the first compaction.
func (s *Store) Revision() (current, compacted int64) {
	st := s.current()
	return st.revision, st.compacted
}

// Position returns the position of the newest batch applied.
func (s *Store) Position() eventlog.Position { return s.current().position }

// OverQuota reports whether the log has reached its quota. While a compaction is still
// deleting records, it returns false.
func (s *Store) OverQuota() bool {
	return s.opt.QuotaBytes > 0 && s.QuotaUsed() >= s.opt.QuotaBytes && s.deleter.idle(s.current().compacted)
}

// Size returns the space that the log takes.
func (s *Store) Size() eventlog.Size { return s.log.Size() }

// Keys returns the number of living keys.
func (s *Store) Keys() int { return s.current().keys.Count() }

// sizeCache applies Options.CacheGrown.
func (s *Store) sizeCache() {
	s.values.cache.limit.Store(max(s.opt.CacheBytes, min(s.log.Size().InUse/4, s.opt.CacheGrown)))
}

// CachedBytes returns how much the value cache holds.
func (s *Store) CachedBytes() int64 { return s.values.cache.size() }

// defragmentFence is how long Defragment waits to learn of other servers' compactions. It
// also has to work on a node without a quorum.
const defragmentFence = 2 * time.Second

// Defragment gives freed space back to the operating system or database. It first waits
// until earlier compactions have deleted their records, so that it covers those too.
func (s *Store) Defragment(ctx context.Context) error {
	fenced, cancel := context.WithTimeout(ctx, defragmentFence)
	defer cancel()
	if err := s.Fence(fenced); err != nil && ctx.Err() == nil {
		s.opt.Logger.WithError(err).Warn("defragmenting data that may lack the newest compaction")
	}
	if err := s.deleter.wait(ctx, s.current().compacted); err != nil {
		return err
	}
	err := s.log.Defragment(ctx, eventlog.Erase)
	if err == nil {
		return nil
	}
	if known := fromLogError(err); !errors.Is(known, ErrUnavailable) {
		return known
	}
	// Clients see ErrUnavailable as "no leader", but the operator needs the cause: a
	// missing privilege, a lock, a full disk.
	return fmt.Errorf("defragmentation failed: %w", err)
}
