package lease

import (
	"container/heap"
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/keelson-io/keelson/internal/base/jobs"
)

// Shared lets several lessors of the same leases work together. Its methods are safe
// for concurrent use.
type Shared interface {
	// LeaseExists says so of a lease that any client may have been told of,
	// although Granted may not have been called yet.
	LeaseExists(ctx context.Context, id int64) (bool, error)
	Notes
}

// Notes are kept by a shared log beside its records. They say of a lease either that it
// was renewed, or that it has expired, whichever came first.
type Notes interface {
	// RenewLease notes, for the primary lessor, that a lease has ttl left. It
	// returns false if that one has decided that the lease has expired.
	RenewLease(ctx context.Context, id int64, ttl time.Duration) (bool, error)

	// ExpireLeases notes that leases have expired. It leaves out those that another
	// lessor has renewed, and returns them with the time that they have left.
	ExpireLeases(ctx context.Context, ids []int64) (map[int64]time.Duration, error)

	// ExpiredLeases returns those that ExpireLeases has noted and ForgetLeases
	// has not dropped.
	ExpiredLeases(ctx context.Context) ([]int64, error)

	// NoteLeases notes the time that leases have left, for LeaseLeft.
	NoteLeases(ctx context.Context, left map[int64]time.Duration) error

	// LeaseLeft returns the time that a lease has left, as far as anybody has
	// noted it. A renewal sets no limit until the primary lessor has noted a time.
	LeaseLeft(ctx context.Context, id int64) (left time.Duration, noted bool, err error)

	// RenewalLeft returns the time that is left of the last RenewLease of a lease, or 0.
	RenewalLeft(ctx context.Context, id int64) (time.Duration, error)

	// Alone reports whether no other lessor has been seen lately. It does no I/O.
	Alone() bool

	// ForgetLeases drops the notes on leases that are revoked.
	ForgetLeases(ctx context.Context, ids []int64) error
}

const (
	// noteInterval is how often changed deadlines are shared with other lessors, unless a renewal asks for it.
	noteInterval = 2 * time.Second
	// maxNoteWait is how long a renewal waits for its note. The renewal is valid without it.
	maxNoteWait = 250 * time.Millisecond
)

// noteDeadlines notes the deadlines for other lessors to show, until ctx ends. No lessor inherits them.
func (l *Lessor) noteDeadlines(ctx context.Context) {
	for failing := false; l.sleep(ctx, noteInterval, l.noting); {
		left, noted := l.takeUnnoted()
		var err error
		if len(left) > 0 {
			err = l.shared.NoteLeases(ctx, left)
		}
		if len(left) > 0 || failing { // a failure also clears when there is nothing left to note
			jobs.Report(ctx, jobs.LeaseDeadlines, err)
		}
		if err != nil && !failing && ctx.Err() == nil {
			l.log.WithError(err).Warnf("cannot publish the remaining TTL of %d leases to other instances", len(left))
		}
		failing = err != nil
		l.finishNote(left, failing)
		if noted != nil {
			close(noted)
		}
	}
}

// takeUnnoted returns the remaining time of the leases whose deadline has changed, and the channel on which their
// renewals wait, or nil. A lessor that is alone keeps them until another one starts.
func (l *Lessor) takeUnnoted() (left map[int64]time.Duration, noted chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	noted, l.noted = l.noted, nil
	if len(l.unnoted) == 0 || l.shared.Alone() {
		return nil, noted
	}
	left, now := make(map[int64]time.Duration, len(l.unnoted)), l.clock.Now()
	for id, e := range l.unnoted {
		left[id] = max(0, e.deadline-now)
	}
	l.unnoted = make(map[int64]*entry)
	return left, noted
}

// finishNote keeps the leases of a failed note for the next attempt.
func (l *Lessor) finishNote(left map[int64]time.Duration, failed bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.noteFailed = failed
	if !failed {
		return
	}
	for id := range left {
		if e, ok := l.leases[id]; ok {
			l.unnoted[id] = e
		}
	}
}

// requestNote starts a note at once, and returns a channel that is closed when it has ended. It returns nil if
// there is nothing to wait for. mu is held and l is primary.
func (l *Lessor) requestNote() <-chan struct{} {
	if l.shared == nil || l.noteFailed || l.shared.Alone() {
		return nil
	}
	if l.noted == nil {
		l.noted = make(chan struct{})
	}
	select {
	case l.noting <- struct{}{}:
	default:
	}
	return l.noted
}

// awaitNote waits for the result of requestNote, so that other lessors show a renewal once it is acknowledged.
func (l *Lessor) awaitNote(ctx context.Context, noted <-chan struct{}) {
	if noted != nil {
		l.sleep(ctx, maxNoteWait, noted)
	}
}

const maxLookups = 1000

func (l *Lessor) expiredBefore(ctx context.Context) ([]int64, error) {
	ids, err := l.shared.ExpiredLeases(ctx)
	if err != nil {
		return nil, err
	}
	// Side by side, the lookups share their round trips.
	exists := make([]bool, len(ids))
	var lookups errgroup.Group
	lookups.SetLimit(maxLookups)
	for i, id := range ids {
		lookups.Go(func() (err error) {
			exists[i], err = l.shared.LeaseExists(ctx, id)
			return err
		})
	}
	if err := lookups.Wait(); err != nil {
		return nil, err
	}
	var expired, revoked []int64
	for i, id := range ids {
		if exists[i] {
			expired = append(expired, id)
		} else {
			revoked = append(revoked, id)
		}
	}
	if len(revoked) > 0 {
		l.forget(ctx, revoked...)
	}
	return expired, nil
}

// confirmExpired filters out the leases that another lessor has renewed.
func (l *Lessor) confirmExpired(ctx context.Context, expired []*entry) []*entry {
	ids := make([]int64, len(expired))
	for i, e := range expired {
		ids[i] = e.id
	}
	left, err := l.shared.ExpireLeases(ctx, ids)
	if err != nil {
		jobs.Report(ctx, jobs.LeaseExpiry, err)
		if ctx.Err() == nil {
			l.log.WithError(err).Warnf("%d leases have expired but could not be revoked; trying again in %v", len(ids), l.retry)
		}
		return nil // they are due again after retry
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.clock.Now()
	return slices.DeleteFunc(expired, func(e *entry) bool {
		d, renewed := left[e.id]
		if renewed && e.index >= 0 {
			e.deadline = addSaturated(now, d)
			e.due, e.renewed = e.deadline, true
			heap.Fix(&l.due, e.index)
		}
		return renewed
	})
}

// forgetRevoked drops the notes on those of expired that are revoked.
func (l *Lessor) forgetRevoked(ctx context.Context, expired []*entry) {
	var ids []int64
	for _, e := range expired {
		if e.isRevoked() {
			ids = append(ids, e.id)
		}
	}
	if len(ids) > 0 {
		l.forget(ctx, ids...)
	}
}

// forget drops the notes on leases that are revoked.
func (l *Lessor) forget(ctx context.Context, ids ...int64) {
	if err := l.shared.ForgetLeases(ctx, ids); err != nil && ctx.Err() == nil {
		l.log.WithError(err).Warnf("notes on %d revoked leases are left behind", len(ids))
	}
}
