package sqllog

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/lease/deadlines"
)

// MaxClaim is the furthest that the time in the lessor row can be ahead. A later time comes from another clock.
const MaxClaim = ClaimTerm + ClockSlack

// deadlineRows is how many deadlines one statement writes.
const deadlineRows = 1000

// Lead implements driver.Log.
func (l *Log) Lead(ctx context.Context, run func(context.Context) error) error {
	// A lessor without other instances skips every second renewal. It then notices an outage
	// one interval later, which is still well within its term.
	var renewed time.Time
	self := candidate{log: l}
	claim := func(ctx context.Context, first bool) (bool, error) {
		if first && self.waits(periodic(ctx)) {
			return false, nil
		}
		if !first && l.resigning.Load() {
			return false, nil
		}
		asked := time.Now()
		if !first && !l.Others.Load() && asked.Sub(renewed) < ClaimInterval*3/2 {
			return true, nil
		}
		held, err := l.Claim(periodic(ctx), first)
		if held {
			renewed = asked
		}
		if held && first {
			self.win()
		}
		return held, err
	}
	lead := Lead{Logger: l.Logger, Status: l.Status, Claim: claim, Release: func(ctx context.Context) {
		l.bestEffort(ctx, l.SQL.Release, l.Instance) // else the claim soon expires
	}}
	return lead.Run(ctx, run)
}

// Claim makes one attempt to take (first) or keep the lessor's role.
func (l *Log) Claim(ctx context.Context, first bool) (held bool, err error) {
	defer l.lockPeriodic()()
	defer l.watchLocks()()
	var term, previous int64
	if first {
		term = newTerm()
	}
	err = l.Pool.With(ctx, func(c Conn) (err error) {
		if held, previous, err = c.Claim(ctx, term); held || err != nil || !first {
			return err
		}
		return l.checkLessorRow(ctx, c)
	})
	if err != nil {
		l.suspectLocks()
	} else if held && first {
		l.term.Store(&deadlines.Term{Number: uint64(term), Previous: uint64(previous)})
	}
	return held && err == nil, err
}

const noLessor = "the lessor's row is missing, so no lease expires"

// checkLessorRow follows a claim without effect, and returns an error if no claim can succeed.
// It does not create a missing row, which would break a dump that is being loaded.
func (l *Log) checkLessorRow(ctx context.Context, q Querier) error {
	var taken bool
	err := q.QueryRow(ctx, l.SQL.LessorTaken).Scan(&taken)
	switch {
	case errors.Is(err, sql.ErrNoRows):
		return cmp.Or(l.hiddenRows(ctx, q), advice.Hint(errors.New(noLessor), ": run %s", l.SQL.NewLessor))
	case err != nil || taken:
		return err
	}
	return l.hiddenRows(ctx, q) // a policy may allow only reads
}

// RenewLease implements lease.Notes. Calls that arrive during a statement share the next one.
func (l *Log) RenewLease(ctx context.Context, id int64, ttl time.Duration) (bool, error) {
	if err := l.Ready(ctx); err != nil {
		return false, err
	}
	call, err := l.renewals.Join(ctx, l.Life, func(r *Renewals) { r.Renew(id, ttl) }, func(r *Renewals) error {
		ids, seconds := r.Sorted()
		return l.try(context.Background(), func(ctx context.Context, c Conn) (err error) {
			r.Renewed, err = c.Renew(ctx, ids, seconds)
			return err
		})
	})
	return call.Renewed[id], err
}

// ExpireLeases implements lease.Notes. It returns the leases that another instance has
// renewed, with the time they have left. Nobody can renew the others from now on, even if
// this instance dies before it has revoked them.
func (l *Log) ExpireLeases(ctx context.Context, ids []int64) (left map[int64]time.Duration, err error) {
	ids = slices.Sorted(slices.Values(ids)) // so that two instances do not deadlock
	err = l.try(ctx, func(ctx context.Context, c Conn) (err error) {
		left, err = c.Expire(ctx, ids)
		return err
	})
	if err != nil && !errors.Is(err, l.ErrNotLessor) {
		// On an idle store this is the only write that shows a blocked commit. The expiry job
		// may not show it: its failures are forgotten whenever the lessor's role is claimed again.
		l.reportJob(ctx, jobs.Write, err)
	}
	return left, err
}

// ReadTimesLeft adds to left the rows of a query for lease and seconds.
func ReadTimesLeft(ctx context.Context, q Querier, left map[int64]time.Duration, sql string, args ...any) error {
	var id int64
	var seconds float64
	return q.Each(ctx, sql, args, []any{&id, &seconds}, func() error {
		left[id] = Left(seconds)
		return nil
	})
}

// ExpiredLeases implements lease.Notes.
func (l *Log) ExpiredLeases(ctx context.Context) (ids []int64, err error) {
	err = l.try(ctx, func(ctx context.Context, c Conn) error {
		var id int64
		ids = nil
		return c.Each(ctx, l.SQL.Expired, nil, []any{&id}, func() error {
			ids = append(ids, id)
			return nil
		})
	})
	return ids, err
}

// ForgetLeases implements lease.Notes.
func (l *Log) ForgetLeases(ctx context.Context, ids []int64) error {
	return l.try(ctx, func(ctx context.Context, c Conn) error { return c.Forget(ctx, ids) })
}

// NoteLeases implements lease.Notes. It does nothing unless there are other instances.
func (l *Log) NoteLeases(ctx context.Context, left map[int64]time.Duration) error {
	if !l.Others.Load() {
		return nil
	}
	for ids := range slices.Chunk(slices.Sorted(maps.Keys(left)), deadlineRows) {
		times := make([]time.Duration, len(ids))
		for i, id := range ids {
			times[i] = min(left[id], MaxLeft)
		}
		if err := l.try(ctx, func(ctx context.Context, c Conn) error { return c.SetDeadlines(ctx, ids, times) }); err != nil {
			return err
		}
	}
	return nil
}

// LeaseLeft implements lease.Notes.
func (l *Log) LeaseLeft(ctx context.Context, id int64) (left time.Duration, noted bool, err error) {
	var seconds *float64
	var byLessor bool
	err = l.QueryRow(ctx, l.SQL.TimeLeft, id, id).Scan(&seconds, &byLessor)
	if err != nil || seconds == nil {
		return 0, false, err
	}
	if !byLessor { // it may have renewed the lease in its memory
		return MaxLeft, true, nil
	}
	return Left(*seconds), true, nil
}

// RenewalLeft implements lease.Notes.
func (l *Log) RenewalLeft(ctx context.Context, id int64) (time.Duration, error) {
	const noLease = int64(0) // has no deadline, so only the renewal counts
	var seconds *float64
	if err := l.QueryRow(ctx, l.SQL.TimeLeft, id, noLease).Scan(&seconds, new(bool)); err != nil || seconds == nil {
		return 0, err
	}
	return Left(*seconds), nil
}

// Alone implements lease.Notes.
func (l *Log) Alone() bool { return !l.Others.Load() }
