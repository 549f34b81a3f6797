package deadlines

import (
	"context"
	"sync"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/base/jobs"
)

// In a shared database, the lessor stores its deadlines every few seconds, and the other instances store each renewal
// that they receive. A mark says that these rows are complete: no renewal was acknowledged that goes more than maxUnstored
// beyond them. So the lessor, too, stores a renewal at once if it does. Older releases do not, but they delete the mark
// when they take the role.
//
// An instance without others stores nothing, and removes the mark. If it loses the role and gets it back before another
// instance has had it, it continues from its memory.

const (
	storeInterval = 2 * time.Second
	maxUnstored   = 20 * time.Second

	// slack is what a new lessor adds to a stored deadline. It also covers a step of the database's clock, of which up to
	// 15 s go unnoticed. It is never stored, so it does not add up over several takeovers.
	slack = maxUnstored + 15*time.Second

	// company is how long the lessor stores deadlines after the last other instance has left, as in a rolling restart.
	company = 10 * time.Minute

	recallAttempts = 3
)

// Database is an instance's view of a shared database. Its methods are safe for concurrent use, and retry for a while.
type Database interface {
	// Claim describes this instance's newest claim of the lessor's role.
	Claim() Claim
	// Recall returns the time until the stored deadline or renewal of each lease, which may be negative, and whether the
	// mark is set. The time in which no instance had the role does not count.
	Recall(ctx context.Context) (left map[int64]time.Duration, marked bool, err error)
	// Store durably stores deadlines. It never makes one earlier.
	Store(ctx context.Context, left map[int64]time.Duration) error
	// Mark durably sets the mark, or deletes it with all deadlines. It fails unless this instance has the role.
	Mark(ctx context.Context, set bool) error
	// Renew is lease.Notes.RenewLease.
	Renew(ctx context.Context, id int64, ttl time.Duration) (bool, error)
}

// Claim is an instance's hold on the lessor's role.
type Claim struct {
	Tenure    int       // changes whenever another instance may have had the role
	Confirmed time.Time // when the last successful claim was sent
	Until     time.Time // no other instance can take the role before
	Others    bool      // there are other instances
}

// Shared returns the Keeper of one instance.
func Shared(db Database, log *logrus.Entry) Keeper { return &instance{db: db, log: log} }

// instance is the Term of a shared database's lessor. One value serves all terms.
type instance struct {
	db  Database
	log *logrus.Entry

	// These belong to Begin and Run.
	tenure     int
	served     time.Time
	othersSeen time.Time
	marked     bool // the mark is known to be set

	mu       sync.Mutex
	leases   map[int64]*row      // mu
	unstored map[int64]*row      // mu
	private  bool                // mu; the mark is known to be absent
	stored   map[int64]time.Time // mu; for Inherit: the stored deadlines, with slack
	previous map[int64]*row      // mu; for Inherit: the leases of the previous term, if they are still valid
}

// row is a lease. The instance's mu guards it.
type row struct {
	deadline
	ttl    time.Duration
	stored time.Time // the database has this deadline, or a later one
}

func (s *instance) Begin(ctx context.Context) Term {
	left, marked, err := s.db.Recall(ctx)
	for attempt := 1; err != nil && attempt < recallAttempts && jobs.Sleep(ctx, time.Second); attempt++ {
		left, marked, err = s.db.Recall(ctx)
	}
	if err != nil && ctx.Err() == nil {
		s.log.WithError(err).Warn("cannot read the deadlines of leases, so they get their full TTL")
	}
	now, tenure := time.Now(), s.db.Claim().Tenure
	s.mu.Lock()
	defer s.mu.Unlock()
	s.marked, s.private = marked && err == nil, false
	s.stored, s.previous = make(map[int64]time.Time, len(left)), nil
	for id, d := range left {
		s.stored[id] = now.Add(d + slack)
	}
	if s.marked {
		s.othersSeen = now
	} else if err == nil && tenure == s.tenure {
		s.previous = s.leases
	}
	s.tenure, s.leases, s.unstored = tenure, make(map[int64]*row), make(map[int64]*row)
	return s
}

func (s *instance) Inherit(l Lease) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	r := &row{deadline: fullTTL(l, now), ttl: l.TTL}
	s.leases[l.ID] = r
	stored, isStored := s.stored[l.ID]
	switch before := s.previous[l.ID]; {
	case s.marked && isStored && l.TTL <= longest:
		r.at = now.Add(min(stored.Sub(now), l.TTL))
		return r.at.Sub(now)
	case before != nil:
		r.deadline = inherit(l, before.deadline, s.served, now)
		if stored.After(r.at) { // another instance has renewed it
			r.at = now.Add(min(stored.Sub(now), l.TTL))
		}
	}
	s.unstored[l.ID] = r
	return r.at.Sub(now)
}

func (s *instance) Restart(l Lease) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.leases[l.ID]
	if r == nil {
		r = &row{ttl: l.TTL}
	}
	r.deadline = fullTTL(l, time.Now())
	s.leases[l.ID], s.unstored[l.ID] = r, r
}

func (s *instance) Drop(id int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.leases, id)
	delete(s.unstored, id)
}

func (s *instance) Await(ctx context.Context, id int64) (bool, error) {
	replaceable := !time.Now().Before(s.db.Claim().Until) // as after a pause
	s.mu.Lock()
	r := s.leases[id]
	if r == nil {
		s.mu.Unlock()
		return false, nil
	}
	at, covered := r.at, s.private || r.at.Sub(r.stored) <= maxUnstored
	s.mu.Unlock()
	if covered && !replaceable {
		return true, nil
	}
	renewed, err := s.db.Renew(ctx, id, r.ttl)
	if err == nil && renewed {
		s.confirm(id, r, at)
	}
	return renewed, err
}

// confirm notes that the database has the deadline at.
func (s *instance) confirm(id int64, r *row, at time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if at.After(r.stored) {
		r.stored = at
	}
	if s.unstored[id] == r && !r.at.After(at) {
		delete(s.unstored, id)
	}
}

func (s *instance) Run(ctx context.Context) {
	s.mu.Lock()
	s.stored, s.previous = nil, nil
	s.mu.Unlock()
	for running := true; running; running = jobs.Sleep(ctx, storeInterval) {
		if s.db.Claim().Others {
			s.othersSeen = time.Now()
		}
		keep := s.keepShared
		if time.Since(s.othersSeen) > company {
			keep = s.keepPrivate
		}
		err := keep(ctx)
		jobs.Report(ctx, jobs.LeaseDeadlines, err)
		if err != nil && ctx.Err() == nil {
			s.log.WithError(err).Warn("cannot publish the remaining TTL of leases to other instances")
		}
	}
	s.served = s.db.Claim().Confirmed
}

// keepShared stores the deadlines that have changed, and then sets the mark.
func (s *instance) keepShared(ctx context.Context) error {
	s.mu.Lock()
	s.private = false
	left, sent, now := make(map[int64]time.Duration, len(s.unstored)), make(map[int64]*row, len(s.unstored)), time.Now()
	for id, r := range s.unstored {
		left[id], sent[id] = r.at.Sub(now), r
	}
	s.mu.Unlock()
	if len(left) > 0 {
		if err := s.db.Store(ctx, left); err != nil {
			return err
		}
	}
	for id, r := range sent {
		s.confirm(id, r, now.Add(left[id]))
	}
	if s.marked {
		return nil
	}
	err := s.db.Mark(ctx, true)
	s.marked = err == nil
	return err
}

// keepPrivate removes the mark, so that renewals need not be stored.
func (s *instance) keepPrivate(ctx context.Context) error {
	s.mu.Lock()
	done := s.private
	s.mu.Unlock()
	if done {
		return nil
	}
	err := s.db.Mark(ctx, false)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.marked, s.private = false, err == nil
	for id, r := range s.leases { // also after an error, whose outcome is unknown
		r.stored, s.unstored[id] = time.Time{}, r
	}
	return err
}
