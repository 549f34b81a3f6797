package continuous

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/backup/agekey"
	"github.com/keelson-io/keelson/internal/backup/lineage"
	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/history/segment"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/internal/store"
)

// Options configure a Shipper.
type Options struct {
	Host   system.Host
	Bucket objstore.Bucket
	Keys   agekey.Keys

	Interval     time.Duration // between uploads of urgent changes
	LazyInterval time.Duration // how long the other changes may wait
	Retention    time.Duration

	Store  *store.Store
	Tap    *Tap                                  // the log of Store
	Name   func(context.Context) (string, error) // driver.Log.Name
	Leads  func() (bool, error)                  // whether this server ships now
	Shared bool                                  // other servers have the same log
	Alone  func() bool                           // whether this node is its cluster's only member; may be nil
	Server string                                // names this server to one that it supersedes

	Session  string        // random; the same for all Shippers of a server
	Patience time.Duration // how long the previous writer has to answer; 0: it is not asked

	DataDir string // empty if the data is not in a directory

	// NodeName is the name that a restore gave to a node's data. Name is that of the whole cluster.
	NodeName string

	// RefusePlain, if set, returns an error if uploads must wait, such as ErrEncrypted. After an attach,
	// it is called before each upload until it is sure. Calls may overlap.
	RefusePlain func(context.Context) (sure bool, err error)

	// CheckPeers, if set beside RefusePlain, can refuse in the same way. It is called before every upload.
	CheckPeers func(context.Context) error

	// Series, if set, returns the series of the data with this name, and records its origin in the bucket.
	Series func(ctx context.Context, data string) string

	// Discarded, if set, reports whether the operator has given up the series old for the data with this name.
	Discarded func(ctx context.Context, old, data string) bool

	// MigratedFrom, if set, is lineage.Records.MigratedFrom for the server's backup locations.
	MigratedFrom func(name, series string) bool

	// GrewFrom, if set, reports whether this data is the cluster into which a timeline's server has grown.
	GrewFrom func(lineage.Timeline) bool

	// WasAway, if set, reports whether a timeline's data was served in the place of this data. No restore has then replaced it.
	WasAway func(Timeline) bool

	// RanHere, if set, reports whether this machine has served a series.
	RanHere func(series string) bool

	// Challenged, if set, is called before this server answers the claim of another one, which makes that a drill.
	Challenged func(context.Context)

	// Compare, if set, is called at each attach, before anything is shipped. last is the newest timeline if it has
	// the same data and cannot be continued, or else zero. diverged says that the data certainly lacks its last
	// batch. Compare reports whether the data lacks writes of last, and may write to Store.
	Compare func(ctx context.Context, last Timeline, diverged bool) (lacks bool, err error)

	// Replaced, if set, is called before restored data begins a timeline after last.
	Replaced func(ctx context.Context, last Timeline)

	// Longest, if set, returns the longest Retention of the other servers. It may ask them.
	Longest func() time.Duration

	KeepAll func() bool               // if set and true, nothing expires
	Held    func(timeline int64) bool // the same for one timeline

	Seed   Seed  // set if this process has restored the data
	Silent Claim // set if it has asked that claim's server before, in vain

	Aside   snapshot.Aside   // for full copies and proofs
	Now     func() time.Time // the clock of the records
	Metrics *Metrics
	Log     *logrus.Entry
}

// progress is how far a timeline is shipped. A published one never changes.
type progress struct {
	timeline int64
	id       string
	writer   int64
	claim    string // the ID of the writer's claim
	shipped  eventlog.Position
	next     chan struct{} // closed when a newer one is published
}

// Shipper ships the log of one store.
type Shipper struct {
	Options
	local bool // the bucket is a directory, which a mount can replace at any time

	offDutyPause time.Duration // between the checks of watchLeader

	mayShipPlain atomic.Bool // RefusePlain was sure

	progress   atomic.Pointer[progress] // timeline 0 before the first attach
	wanted     atomic.Int64             // a position that the keeper waits for
	restorable atomic.Int64             // the newest timeline known to have a full copy
	copied     atomic.Int64             // the same, but set before the log is checked, and 0 after damage
	reattach   atomic.Bool              // the keeper has found that the bucket changed
	keep       chan struct{}            // wakes the keeper; 1 buffered

	// large maps each large logObject to its end, which its name lacks. So the keeper finds a hole
	// after it without a download.
	large sync.Map

	// The rest belongs to the goroutine of Run.
	attached  bool
	probed    bool
	known     bool  // an attach has succeeded
	vanished  bool  // the bucket has vanishedName
	used      bool  // the bucket has usedName
	writer    int64 // this server's claim; 0 if it has none
	fenced    bool  // a later claim exists, so only a timeline with this data may be continued
	lost      bool  // another server has shipped batches that this data lacks, which a compaction hides
	rewound   bool  // see isRewound
	gap       bool  // the batches after tip are compacted
	hasParent bool  // the timeline can be restored before its first full copy
	claim     string
	claimName string    // of the last claim, even after resign
	answered  time.Time // when another writer last showed that it runs
	detached  int64     // Unix time of the first attempt to attach since the last success
	name      string
	tip       header // of the last frame
	uploaded  time.Time
	audited   time.Time
	unfenced  time.Time // when an audit or an upload last looked for a later claim
	encoder   segment.Encoder
	payload   []byte // of the last frame; growing a new one costs more than compressing it
}

// NewShipper returns a Shipper, which Run starts.
func NewShipper(opt Options) *Shipper {
	opt.Log = opt.Log.WithField("backup", opt.Bucket.String())
	opt.takeSeed()
	_, local := opt.Bucket.(objstore.Directory)
	opt.Bucket = counted{opt.Bucket, opt.Metrics, func() {
		if local { // S3 has timeouts
			opt.Log.Error("the continuous backup fails: its file system does not answer; check the mount")
		}
	}}
	s := &Shipper{Options: opt, local: local, audited: time.Now(), unfenced: time.Now(), keep: make(chan struct{}, 1)}
	if opt.RefusePlain != nil {
		s.Bucket = guarded{opt.Bucket, s}
	}
	s.offDutyPause = max(auditInterval, 2*opt.Interval, 2*opt.LazyInterval)
	s.progress.Store(&progress{next: make(chan struct{})})
	return s
}

func (s *Shipper) publish(p *progress) {
	p.next = make(chan struct{})
	old := s.progress.Swap(p)
	if close(old.next); old.timeline != p.timeline || old.claim != p.claim || old.id != p.id {
		s.Metrics.restorable.Set(0)
		s.restorable.Store(0)
		s.copied.Store(0)
		signal(s.keep)
	}
	s.Metrics.timeline.Set(float64(p.timeline))
}

const (
	maxPause    = 30 * time.Second // between attempts to ship
	logInterval = time.Minute      // between messages about a lasting failure
	finalTries  = 3

	auditInterval = 2 * time.Minute // each audit takes two requests

	// fenceInterval is how long a takeover in S3 can go unnoticed. It is below the minute of lag that
	// keelson status tolerates.
	fenceInterval = 45 * time.Second

	// promptInterval takes its place in a cluster and without a volume, where a recovery waits for the answer: see AskWriter.
	promptInterval = 8 * time.Second

	// promptPause takes the place of maxPause without a volume, where a late attempt would refuse writes.
	promptPause = 2 * time.Second

	// LastChance is how long a server without a volume keeps trying to upload its last changes when it stops.
	LastChance = time.Minute
)

// Run ships until ctx ends. Once finish is closed, it ships what is left and returns whether the
// backup has everything that this server was responsible for.
func (s *Shipper) Run(ctx context.Context, finish <-chan struct{}) (complete bool) {
	var keeping sync.WaitGroup
	ctx, cancel := context.WithCancel(ctx)
	defer keeping.Wait()
	defer cancel()
	defer s.release(ctx)
	keeping.Go(func() { jobs.Do(jobs.BackupKeeper, func() { (&keeper{Shipper: s}).run(ctx) }) })
	if s.Shared {
		keeping.Go(func() { s.watchLeader(ctx) })
	}
	tick := min(s.Interval, time.Second)
	var logged, finished time.Time
	for failures, final, woken := 0, false, false; ; {
		began := time.Now()
		leads, err := s.step(ctx, final, woken)
		pause, wake := tick, s.Tap.wake
		switch {
		case ctx.Err() != nil:
			return complete
		case err == nil && final && !leads:
			return s.finishOffDuty(ctx)
		case err == nil && final && s.restorable.Load() == s.progress.Load().timeline:
			return true
		case err == nil:
			if !logged.IsZero() && leads {
				s.Log.Info("the continuous backup has stopped failing")
			} else if !logged.IsZero() {
				s.Log.Warn("this server no longer writes the continuous backup, which may still fail: check keelson status")
			}
			failures, logged, complete = 0, time.Time{}, final && s.hasBase() // the keeper still gets its time
		default:
			if !errors.Is(err, errSuperseded) { // the next attach tells whether that is a problem
				s.Metrics.failures.Inc()
			}
			complete = false
			// One failure is normal after a change of leader, unless it is a timeout.
			if failures++; (failures > 1 || time.Since(began) > maxPause) && time.Since(logged) >= logInterval {
				s.Log.WithError(err).Error("the continuous backup fails; retrying")
				logged = time.Now()
			}
			if final && failures >= finalTries && !s.mustPersist(err, finished) {
				return false
			}
			if final && failures == finalTries {
				s.Log.WithError(err).Warnf("the stop waits for up to %v, because the backup lacks the last changes", LastChance)
			}
			pause, wake = s.backoff(tick).Nth(failures), nil
		}
		if final && failures < finalTries {
			pause = 20 * time.Millisecond
		}
		woken = false
		select {
		case <-time.After(pause):
		case <-wake:
			woken = true
		case <-finish:
			final, finish, failures, s.audited = true, nil, 0, time.Time{}
			finished = time.Now()
		case <-ctx.Done():
		}
	}
}

func (s *Shipper) backoff(first time.Duration) jobs.Backoff {
	if s.isOnlyCopy() {
		return jobs.Backoff{First: first, Last: promptPause}
	}
	return jobs.Backoff{First: first, Last: maxPause}
}

// mustPersist reports whether a server that has begun to stop at finished tries again after err.
func (s *Shipper) mustPersist(err error, finished time.Time) bool {
	unshipped := s.Store.Position() > s.tip.End.Position
	return s.isOnlyCopy() && unshipped && !errors.Is(err, errConflict) && time.Since(finished) < LastChance
}

// hasBase reports whether a restore has a state to which it can apply the timeline's changes.
func (s *Shipper) hasBase() bool {
	timeline := s.progress.Load().timeline
	return s.hasParent || s.copied.Load() == timeline || s.restorable.Load() == timeline
}

// step ships what is due. flush ships everything, and woken does not wait for Interval.
func (s *Shipper) step(ctx context.Context, flush, woken bool) (leads bool, err error) {
	leads, _ = s.Leads() // without a leader nobody writes
	s.Metrics.setActive(leads)
	if !leads {
		s.resign(ctx)
		return false, nil
	}
	s.attached = s.attached && s.audit(ctx) == nil // otherwise attach finds and reports the cause
	if s.reattach.Swap(false) || !s.attached {
		s.Metrics.behind(time.Now())
		s.mayShipPlain.Store(false) // another server may have encrypted meanwhile
		if err = s.attach(ctx); err == nil || errors.Is(err, errConflict) {
			s.Metrics.conflicts.Store(err != nil)
			s.Metrics.dataLost.Set(truth(errors.Is(err, errDataLost)))
		}
	}
	if err == nil {
		s.Metrics.setBase(s.hasBase())
		err = s.ship(ctx, flush, woken)
	}
	if err == nil && s.restorable.Load() == s.progress.Load().timeline { // a full copy may be all that was uploaded
		s.Metrics.revision.Set(float64(s.tip.Revision))
	}
	if s.attached = err == nil; objstore.IsFull(err) {
		err = errors.Join(err, s.makeRoom(ctx))
	}
	return true, err
}

func (s *Shipper) isNode() bool { return s.Shared && s.DataDir != "" }

// isPrompt reports whether this server looks for a question every promptInterval.
func (s *Shipper) isPrompt() bool { return s.isNode() || s.isOnlyCopy() }

// isOnlyCopy reports whether the backup has the only lasting copy of the data.
func (s *Shipper) isOnlyCopy() bool { return s.Metrics.Limit > 0 }

// audit checks that the bucket is still this writer's. Uploads succeed in an emptied bucket, and an
// idle server has no upload that could meet the fence.
func (s *Shipper) audit(ctx context.Context) error {
	due := s.local || time.Since(s.audited) >= auditInterval
	interval := fenceInterval
	if s.isPrompt() {
		interval = promptInterval
	}
	if !due && time.Since(s.unfenced) < interval {
		return nil
	}
	s.Metrics.behind(time.Now()) // the calls may never return
	if s.unfenced = time.Now(); !due {
		return checkFence(ctx, s.Bucket, s.writer)
	}
	s.checkAccepted(ctx)
	s.audited = time.Now()
	return errors.Join(checkClaim(ctx, s.Bucket, s.writer, s.claim), checkFence(ctx, s.Bucket, s.writer))
}

// resign ships what is left, in case no other server takes over, and gives up the claim.
func (s *Shipper) resign(ctx context.Context) {
	if s.attached && checkFence(ctx, s.Bucket, s.writer) == nil {
		_ = s.ship(ctx, true, true) // otherwise the next leader ships it
	}
	if s.detached = 0; s.writer != 0 {
		s.attached, s.writer, s.fenced, s.lost, s.gap = false, 0, false, false, false
		s.publish(&progress{})
	}
	s.setVanished(false)
	s.Metrics.setActive(false)
}

func (s *Shipper) ship(ctx context.Context, flush, woken bool) error {
	head := s.Store.Position()
	if head > s.tip.End.Position {
		urgent, since := s.Tap.pending(s.tip.End.Position)
		lagStart := cmp.Or(s.Tap.lagStart(s.tip.End.Position, s.LazyInterval), since)
		due := urgent && (woken || time.Since(s.uploaded) >= s.Interval) || time.Since(since) >= s.LazyInterval
		if !due && !flush && s.wanted.Load() <= int64(s.tip.End.Position) {
			s.Metrics.oldest.Store(&lagStart)
			return nil
		}
		s.Metrics.behind(lagStart)
		s.Metrics.behind(time.Now()) // the upload may never return
	} else {
		s.Metrics.caughtUp()
	}
	for s.tip.End.Position < head {
		if err := s.upload(ctx); err != nil {
			s.gap = s.gap || errors.Is(err, eventlog.ErrCompacted)
			return err
		}
	}
	return nil
}

// upload ships one frame.
func (s *Shipper) upload(ctx context.Context) error {
	h := header{ID: s.tip.ID, Data: s.name, Series: s.series(ctx), After: s.tip.End, End: s.tip.End, Revision: s.tip.Revision, Times: make(map[eventlog.Position]int64)}
	payload, written := segment.Reuse(s.payload), int64(0)
	for head := s.Store.Position(); len(payload) < frameBytes && h.End.Position < head; {
		batches, err := s.Tap.read(ctx, h.End.Position, frameBytes-len(payload))
		if err != nil || len(batches) == 0 {
			return cmp.Or(err, fmt.Errorf("the log ends at position %d, before its head", h.End.Position))
		}
		for _, b := range batches {
			if written == 0 && b.written != 0 && b.seen.IsZero() { // it may have waited since before a restart
				s.backdateLag(b.written)
			}
			payload, h.Revision = append(payload, b.payload...), max(h.Revision, b.revision)
			if written = cmp.Or(b.written, written); b.urgent && b.written == 0 && !b.seen.IsZero() {
				h.Times[b.position] = s.Now().Add(-time.Since(b.seen)).Unix()
			}
		}
		h.End = batches[len(batches)-1].end()
	}
	if err := s.Store.Sync(ctx, h.End.Position); err != nil { // the backup must not get ahead of the disk
		return err
	}
	h.Time, s.uploaded, s.payload = s.Now().Unix(), time.Now(), payload
	data, err := seal(h, s.encoder.Seal(payload), s.Keys)
	if err != nil {
		return err
	}
	if !s.used {
		if err := mark(ctx, s.Bucket, usedName); err != nil {
			return err
		}
		s.used = true
	}
	p := *s.progress.Load()
	o := logObject{name: fmt.Sprintf(logName, p.timeline, h.After.Position+1), first: h.After.Position + 1, size: int64(len(data))}
	if err := create(ctx, s.Bucket, o.name, data); err != nil {
		return err
	}
	if o.size >= smallBytes {
		s.large.Store(o, h.End.Position)
	}
	// The name may have been free only because a later writer has merged its object.
	if err := checkFence(ctx, s.Bucket, s.writer); err != nil {
		return err
	}
	s.tip, p.shipped, s.unfenced = h, h.End.Position, time.Now()
	s.publish(&p)
	s.Tap.release(p.shipped)
	s.updateLag(p.shipped, written)
	s.Metrics.revision.Set(float64(h.Revision))
	return nil
}

// updateLag follows an upload. written is the time of its last record, or 0 if that is unknown.
func (s *Shipper) updateLag(shipped eventlog.Position, written int64) {
	switch since := s.Tap.lagStart(shipped, s.LazyInterval); {
	case s.Store.Position() <= shipped:
		s.Metrics.caughtUp()
	case !since.IsZero():
		s.Metrics.oldest.Store(&since)
	case written != 0: // the backlog exceeds the tap
		s.backdateLag(written)
	}
}

// backdateLag measures the lag from the time of a record.
func (s *Shipper) backdateLag(written int64) {
	since := time.Now().Add(-max(s.Now().Sub(time.Unix(written, 0)), 0))
	s.Metrics.oldest.Store(&since)
}
