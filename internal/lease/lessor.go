package lease

import (
	"cmp"
	"container/heap"
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/lease/deadlines"
)

// The limits of a lease's TTL in seconds, etcd's.
const (
	// MinTTL is the shortest TTL, to which shorter ones are raised: one and a half
	// times etcd's default election timeout, rounded up. Nodes with another election
	// timeout have another minimum.
	MinTTL = 2
	// MaxTTL is the longest TTL that can be granted.
	MaxTTL = 9_000_000_000
)

const (
	// defaultRevokeRate bounds the revokes per second, so that a thousand
	// leases that expire together do not crowd out the clients' writes.
	defaultRevokeRate = 1000
	// revokeInterval is the least time that Run leaves between two rounds; a round
	// revokes at most rate × revokeInterval leases, side by side. After a slow round,
	// clients get as much time as it took, up to maxRevokeInterval.
	revokeInterval    = 100 * time.Millisecond
	maxRevokeInterval = time.Second
	// maxDuePerRound limits the due leases that one round queues, to a few milliseconds
	// under the lock.
	maxDuePerRound = 10_000
	// promotionTimeout is how long a request waits for a lessor that is about to start.
	promotionTimeout = 2 * time.Second
	// defaultRetryInterval passes before a failed revoke is tried again.
	defaultRetryInterval = time.Second
	// never is the deadline of a lease whose TTL ends beyond the clock.
	never = time.Duration(math.MaxInt64)
)

// Options adjusts a Lessor; the zero value is good.
type Options struct {
	Clock         Clock         // default SystemClock
	RevokeRate    int           // revokes per second, default 1000
	RetryInterval time.Duration // default one second
	Logger        *logrus.Entry

	// Shared is where several lessors of the same leases meet, of which one
	// runs; nil: there is no other.
	Shared Shared

	// Keys counts the keys of a lease, to pace the revokes. It must not block. If
	// it is nil, each lease counts as one key.
	Keys interface{ LeaseKeys(id int64) int }

	// Keeper is the lessor's role, and Checkpoints its log. If either is nil, each
	// Run starts every lease in full.
	Keeper      deadlines.Keeper
	Checkpoints Checkpoints
}

// Lease is a granted lease as List shows it.
type Lease struct {
	ID  int64
	TTL int64 // seconds, as granted
	// Remaining is the time left; negative while an expired lease waits to be
	// revoked.
	Remaining time.Duration
}

// Stats counts since the lessor was made.
type Stats struct {
	Leases                             int // held now
	Granted, Revoked, Renewed, Expired int64
}

// Lessor keeps the deadlines. Its methods are safe for concurrent use. Only Renew,
// TimeToLive and Run may block.
type Lessor struct {
	clock    Clock
	perRound int
	retry    time.Duration
	log      *logrus.Entry

	// These may be nil.
	shared      Shared
	keeper      deadlines.Keeper
	checkpoints Checkpoints

	// revoke revokes a lease in the store.
	revoke func(ctx context.Context, id int64) error

	// wake has one slot: the earliest due time may have moved.
	wake chan struct{}
	// unlisting has one slot: a renewal waits for a checkpoint.
	unlisting chan struct{}
	// noting has one slot: a renewal waits for a note.
	noting chan struct{}

	mu       sync.Mutex
	granted  chan struct{}    // mu; closed by the next Granted
	primary  bool             // mu; Run is running
	round    *round           // mu; the next one, while primary
	promoted chan struct{}    // mu; closed while primary; nil without Options.Keeper
	demoted  chan struct{}    // mu; closed when the present Run ends
	leases   map[int64]*entry // mu
	due      dueHeap          // mu; every lease that is not in expired, while primary
	expired  backlog          // mu; to be revoked next; some may be revoked already
	unnoted  map[int64]*entry // mu; other lessors do not know their deadlines; nil unless shared and primary
	stats    Stats            // mu

	noted      chan struct{} // mu; closed when the next note has ended; nil if no renewal waits for it
	noteFailed bool          // mu; the last note has failed, so renewals do not wait for the next
}

// entry is a lease. All fields but the first five are the lessor's mu.
type entry struct {
	id      int64
	ttl     int64
	owner   uint64
	seq     int64
	revoked chan struct{} // closed when the lease is gone

	deadline time.Duration
	// due is when Run must look at the lease: its deadline, or later when a
	// revoke is in flight or has failed.
	due   time.Duration
	index int // in the heap, -1 when not there

	renewed bool // in the present Run
	listed  bool // a checkpoint in the log, or on its way there, may have it
	warned  bool // its failed revoke has been logged
}

// New returns a lessor without leases. revoke must revoke a lease in the
// store, and return nil as well when the store does not know it any more.
func New(revoke func(ctx context.Context, id int64) error, opt Options) *Lessor {
	if opt.Clock == nil {
		opt.Clock = SystemClock()
	}
	opt.RevokeRate = cmp.Or(opt.RevokeRate, defaultRevokeRate)
	opt.RetryInterval = cmp.Or(opt.RetryInterval, defaultRetryInterval)
	if opt.Logger == nil {
		opt.Logger = logrus.NewEntry(logrus.StandardLogger())
	}
	keys := func(int64) int { return 1 }
	if opt.Keys != nil {
		keys = opt.Keys.LeaseKeys
	}
	l := &Lessor{
		clock:     opt.Clock,
		perRound:  max(1, opt.RevokeRate*int(revokeInterval/time.Millisecond)/1000),
		retry:     opt.RetryInterval,
		log:       opt.Logger,
		shared:    opt.Shared,
		keeper:    opt.Keeper,
		unlisting: make(chan struct{}, 1),
		noting:    make(chan struct{}, 1),
		expired:   backlog{keys: keys},
		revoke:    revoke,
		wake:      make(chan struct{}, 1),
		granted:   make(chan struct{}),
		leases:    make(map[int64]*entry),
	}
	if opt.Keeper != nil {
		l.checkpoints, l.promoted = opt.Checkpoints, make(chan struct{})
	}
	return l
}

// Granted takes in a lease that the store has granted or loaded. Its deadline
// is a full TTL away. owner is the same for all leases of a user.
func (l *Lessor) Granted(id, ttl int64, owner uint64) { l.GrantedAt(id, ttl, owner, 0) }

// GrantedAt is Granted with the seq of the grant, by which checkpoints name the lease.
func (l *Lessor) GrantedAt(id, ttl int64, owner uint64, seq int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.drop(id)
	e := &entry{id: id, ttl: ttl, owner: owner, seq: seq, revoked: make(chan struct{}), index: -1}
	l.leases[id] = e
	l.stats.Granted++
	close(l.granted)
	l.granted = make(chan struct{})
	if l.primary {
		l.setDeadline(e, ttlOf(e))
	}
}

// Revoked takes out a lease that the store has revoked. An unknown one is
// passed over.
func (l *Lessor) Revoked(id int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.drop(id) {
		l.stats.Revoked++
	}
}

// Remaining returns a lease with the time it has left.
func (l *Lessor) Remaining(id int64) (Lease, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	e, ok := l.leases[id]
	if !ok {
		return Lease{}, false
	}
	return l.view(e, l.clock.Now()), true
}

// TimeToLive returns a lease with the time it has left, if it exists. The primary
// lessor adds the renewals that the others have received. Any other lessor asks what
// has been noted; until there is a note, it goes by the last checkpoint.
func (l *Lessor) TimeToLive(ctx context.Context, id int64) (Lease, bool, error) {
	primary := l.awaitPromotion(ctx)
	lease, ok := l.Remaining(id)
	if l.shared == nil || !ok {
		return lease, ok, nil
	}
	if primary {
		left, err := l.shared.RenewalLeft(ctx, id)
		lease.Remaining = max(lease.Remaining, left) // it expires by the later of the two
		return lease, true, err
	}
	left, noted, err := l.shared.LeaseLeft(ctx, id)
	if noted { // maybe of an older lease with that id
		lease.Remaining = min(left, lease.Remaining)
	} else {
		lease.Remaining -= l.recordedAge(id)
	}
	return lease, true, err
}

// awaitPromotion reports whether l is the primary lessor. Without other lessors, l is asked only if it is
// about to start, so it waits for a moment.
func (l *Lessor) awaitPromotion(ctx context.Context) bool {
	l.mu.Lock()
	primary, promoted := l.primary, l.promoted
	l.mu.Unlock()
	if primary || promoted == nil || l.shared != nil {
		return primary
	}
	limit, stop := l.clock.After(promotionTimeout)
	defer stop()
	select {
	case <-promoted:
		return true
	case <-limit:
	case <-ctx.Done():
	}
	return false
}

// List returns the leases, those that expire first first.
func (l *Lessor) List() []Lease {
	l.mu.Lock()
	list := make([]Lease, 0, len(l.leases))
	now := l.clock.Now()
	for _, e := range l.leases {
		list = append(list, l.view(e, now))
	}
	l.mu.Unlock()
	slices.SortFunc(list, func(a, b Lease) int {
		return cmp.Or(cmp.Compare(a.Remaining, b.Remaining), cmp.Compare(a.ID, b.ID))
	})
	return list
}

// Stats returns the counters.
func (l *Lessor) Stats() Stats {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.stats
	s.Leases = len(l.leases)
	return s
}

// Run makes the lessor the primary one until ctx ends: it inherits the
// deadlines, and revokes the leases that pass them. A revoke that fails
// is tried again. It returns nil, after the revokes in flight have returned.
func (l *Lessor) Run(ctx context.Context) error {
	defer jobs.Report(ctx, jobs.LeaseExpiry, nil) // the next primary takes over
	term, expired, ok := l.takeOver(ctx)
	if !ok {
		return nil
	}
	l.promote(term, expired)
	defer l.demote()
	var recording sync.WaitGroup
	defer recording.Wait()
	if l.checkpoints != nil {
		recording.Go(func() { jobs.Do(jobs.LeaseDeadlines, func() { l.keepCheckpoints(ctx, term.Number) }) })
	}
	if l.shared != nil {
		recording.Go(func() { jobs.Do(jobs.LeaseDeadlines, func() { l.noteDeadlines(ctx) }) })
	}
	for ctx.Err() == nil {
		expired, wait := l.takeExpired()
		wake := l.wake
		if len(expired) > 0 {
			began := l.clock.Now()
			l.revokeAll(ctx, expired)
			wait = min(max(revokeInterval, l.clock.Now()-began), maxRevokeInterval)
			wake = nil // this pause is what bounds the rate
		}
		l.sleep(ctx, wait, wake)
	}
	return nil
}

// takeOver returns the new term, and the leases that the previous lessor has marked as expired but
// not revoked. They can no longer be renewed. ok is false if ctx has ended.
func (l *Lessor) takeOver(ctx context.Context) (term deadlines.Term, expired []int64, ok bool) {
	for {
		var err error
		if l.keeper != nil {
			term, err = l.keeper.Term(ctx)
		}
		if err == nil && l.shared != nil {
			expired, err = l.expiredBefore(ctx)
		}
		jobs.Report(ctx, jobs.LeaseExpiry, err)
		if err == nil {
			return term, expired, true
		}
		if ctx.Err() == nil {
			l.log.WithError(err).Warnf("cannot learn which leases have expired; trying again in %v", l.retry)
		}
		if !l.sleep(ctx, l.retry, nil) {
			return term, nil, false
		}
	}
}

// sleep waits for d, or until wake, which may be nil, has a signal. It returns false when ctx has ended.
func (l *Lessor) sleep(ctx context.Context, d time.Duration, wake <-chan struct{}) bool {
	timer, stop := l.clock.After(d)
	defer stop()
	select {
	case <-timer:
	case <-wake:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// promote makes l the primary lessor; expired is what takeOver returned.
func (l *Lessor) promote(term deadlines.Term, expired []int64) {
	stored := l.stored()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.primary, l.round = true, newRound()
	l.demoted = make(chan struct{})
	if l.shared != nil {
		l.unnoted = make(map[int64]*entry)
	}
	if l.promoted != nil {
		close(l.promoted)
	}
	for _, e := range l.leases {
		e.renewed, e.listed = false, stored.Age(e.seq) > 0
		l.setDeadline(e, inherit(e, stored, term))
	}
	now := l.clock.Now()
	for _, id := range expired {
		if e, ok := l.leases[id]; ok {
			e.deadline, e.due = now, now
			heap.Fix(&l.due, e.index)
		}
	}
}

func (l *Lessor) demote() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.primary, l.unnoted = false, nil
	if l.promoted != nil {
		l.promoted = make(chan struct{})
	}
	close(l.demoted)
	for _, e := range l.due {
		e.index = -1
	}
	l.due, l.expired = nil, backlog{keys: l.expired.keys}
}

// takeExpired returns leases to revoke now, as many as a round may have, and
// the time until the next one is due.
func (l *Lessor) takeExpired() ([]*entry, time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.clock.Now()
	for n := 0; len(l.due) > 0 && l.due[0].due <= now && n < maxDuePerRound; n++ {
		l.expired.push(heap.Pop(&l.due).(*entry))
	}
	expired := l.expired.round(l.perRound, func(e *entry) bool { return l.leases[e.id] == e })
	for _, e := range expired {
		e.due = addSaturated(now, l.retry)
		heap.Push(&l.due, e)
	}
	if len(l.due) == 0 {
		return expired, never
	}
	return expired, max(0, l.due[0].due-now)
}

// revokeAll revokes leases side by side, for the store to commit together,
// and returns when all have their answer.
func (l *Lessor) revokeAll(ctx context.Context, expired []*entry) {
	if l.shared != nil {
		if expired = l.confirmExpired(ctx, expired); len(expired) == 0 {
			return
		}
		defer l.forgetRevoked(ctx, expired)
	}
	var wg sync.WaitGroup
	for _, e := range expired {
		wg.Go(func() {
			err := l.revoke(ctx, e.id)
			jobs.Report(ctx, jobs.LeaseExpiry, err)
			l.recordRevoke(ctx, e, err)
		})
	}
	wg.Wait()
}

// recordRevoke records the outcome of a revoke.
func (l *Lessor) recordRevoke(ctx context.Context, e *entry, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil {
		e.due = addSaturated(l.clock.Now(), l.retry)
		if e.index >= 0 {
			heap.Fix(&l.due, e.index)
		}
		if !e.warned && (ctx.Err() == nil || !errors.Is(err, ctx.Err())) {
			l.log.WithError(err).Warnf("lease %016x has expired but could not be revoked; trying again every %v", e.id, l.retry)
			e.warned = true
		}
		return
	}
	l.stats.Expired++
	// The store has called Revoked already, unless it did not know the lease.
	// The id may have been granted again since: that lease stays.
	if l.leases[e.id] == e {
		l.drop(e.id)
	}
}

// ttlOf returns e's TTL, or the longest there is.
func ttlOf(e *entry) time.Duration { return time.Duration(min(e.ttl, MaxTTL)) * time.Second }

// setDeadline lets e expire after left. mu is held and l is primary.
func (l *Lessor) setDeadline(e *entry, left time.Duration) {
	e.deadline = never
	if e.ttl <= MaxTTL {
		e.deadline = addSaturated(l.clock.Now(), max(0, left))
	}
	e.due = e.deadline
	if l.unnoted != nil {
		l.unnoted[e.id] = e
	}
	if e.index >= 0 {
		heap.Fix(&l.due, e.index) // later than before: Run need not know
		return
	}
	heap.Push(&l.due, e)
	if e.index == 0 {
		select {
		case l.wake <- struct{}{}:
		default:
		}
	}
}

// drop forgets a lease and reports whether it was there. mu is held.
func (l *Lessor) drop(id int64) bool {
	e, ok := l.leases[id]
	if !ok {
		return false
	}
	delete(l.leases, id)
	delete(l.unnoted, id)
	if e.index >= 0 {
		heap.Remove(&l.due, e.index)
	}
	close(e.revoked)
	return true
}

// view returns e as seen at now. mu is held. Without a Run nothing expires,
// and the lease shows its full TTL.
func (l *Lessor) view(e *entry, now time.Duration) Lease {
	remaining := ttlOf(e)
	if l.primary {
		remaining = e.deadline - now
	}
	return Lease{ID: e.id, TTL: e.ttl, Remaining: remaining}
}

// addSaturated returns a+b, or never when that is beyond the clock. Neither
// is negative.
func addSaturated(a, b time.Duration) time.Duration {
	if b > never-a {
		return never
	}
	return a + b
}
