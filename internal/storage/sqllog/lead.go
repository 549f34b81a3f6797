package sqllog

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/sirupsen/logrus"
	"golang.org/x/sync/errgroup"

	"github.com/keelson-io/keelson/internal/base/jobs"
)

// One instance at a time expires leases. A row of the database has its name and the time
// until which it holds this role, by the database's clock. The holder claims the row
// again every ClaimInterval. If it fails to do so for renewDeadline, it stops expiring leases;
// after ClaimTerm, other instances can take the row. In between, the old holder finishes
// the revokes that it has begun.
const (
	ClaimInterval = 2 * time.Second
	renewDeadline = 6 * time.Second
	ClaimTerm     = 15 * time.Second

	// ClockSlack is how far the times of two transactions that wait for each other may
	// differ.
	ClockSlack = 5 * time.Second
)

// Lead lets this instance expire leases whenever no other one does.
type Lead struct {
	Status *Status
	Logger *logrus.Entry

	// Claim takes or keeps the row. first means that this instance did not hold it
	// before.
	Claim func(ctx context.Context, first bool) (held bool, err error)

	// Release frees the row at once. If it fails, the row is free after ClaimTerm.
	Release func(ctx context.Context)

	// Defer, if set, precedes each renewal, and may put it off by up to limit.
	Defer func(ctx context.Context, limit time.Duration)
}

// Run calls run whenever this instance holds the row, until ctx ends. The context of run
// ends when the instance no longer holds the row.
func (l *Lead) Run(ctx context.Context, run func(context.Context) error) error {
	for {
		asked := time.Now()
		if held, err := l.claim(ctx, true); err == nil && held {
			l.Logger.Info("this instance expires leases")
			l.Status.leading.Store(true)
			err := l.lead(ctx, asked, run)
			l.Status.leading.Store(false)
			l.Logger.Info("this instance no longer expires leases")
			if err != nil {
				return err
			}
		}
		if !pause(ctx, ClaimInterval) {
			return nil
		}
	}
}

func (l *Lead) claim(ctx context.Context, first bool) (bool, error) {
	bounded, cancel := context.WithTimeout(ctx, ClaimInterval)
	defer cancel()
	held, err := l.Claim(bounded, first)
	if _, ok := l.Status.Answers(); ok {
		jobs.Report(ctx, jobs.LeaseClaim, err)
	} else { // Poll reports the outage, which must not delay readiness once it is over
		jobs.Report(ctx, jobs.LeaseClaim, nil)
	}
	return held, err
}

// lead calls run while this instance holds the row, which it has claimed at since.
func (l *Lead) lead(ctx context.Context, since time.Time, run func(context.Context) error) error {
	group, term := errgroup.WithContext(ctx)
	term, end := context.WithCancel(term)
	group.Go(func() error { return run(term) })
	for pause(term, ClaimInterval) {
		if l.Defer != nil {
			l.Defer(term, renewDeadline-time.Since(since))
		}
		asked := time.Now()
		held, err := l.claim(term, false)
		if err == nil && held {
			since = asked
		} else if err == nil || time.Since(since) > renewDeadline {
			break
		}
	}
	end()
	err := group.Wait()
	l.Release(context.WithoutCancel(ctx))
	return err
}

// pause waits for d and reports whether ctx is still valid.
func pause(ctx context.Context, d time.Duration) bool {
	jobs.Sleep(ctx, d)
	return ctx.Err() == nil
}

// Renewals are leases whose renewals are stored together, and which of them had not
// expired before.
type Renewals struct {
	Seconds map[int64]int64 // new TTL of each lease
	Renewed map[int64]bool
}

// Renew adds a lease.
func (r *Renewals) Renew(id int64, ttl time.Duration) {
	if r.Seconds == nil {
		r.Seconds = make(map[int64]int64)
	}
	r.Seconds[id] = int64(ttl / time.Second)
}

// Sorted returns the leases in order, so that two instances do not deadlock, and the
// seconds of each.
func (r *Renewals) Sorted() (ids, seconds []int64) {
	ids = slices.Sorted(maps.Keys(r.Seconds))
	for _, id := range ids {
		seconds = append(seconds, r.Seconds[id])
	}
	return ids, seconds
}

// MaxLeft limits the time of a lease to what a Duration can hold.
const MaxLeft = 200 * 365 * 24 * time.Hour

// Left converts the remaining seconds of a lease, as the database stores them.
func Left(seconds float64) time.Duration {
	return max(0, time.Duration(min(seconds, MaxLeft.Seconds())*float64(time.Second)))
}
