package embed

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/lease/duty"
	"github.com/keelson-io/keelson/internal/store"
)

const (
	// maxLessorLag limits how far the lessor may be behind: it cannot expire a lease that it has not read.
	maxLessorLag = 10 * time.Second
	trialTTL     = 60 // seconds
)

// judgeDuties hands lease expiry and backups to another server if they get stuck here.
func (g *generation) judgeDuties(ctx context.Context) {
	b := g.backend
	if n := b.node; n != nil { // a leader that commits also expires leases
		b.judge.Run(ctx, n.Role(), b.set.backups.Duties(b.jobs), b.log)
		return
	}
	shared := sharedOf(g.data)
	if shared == nil {
		return
	}
	role := shared.LessorRole()
	id := rand.Int64() | 1 // one ID, so that failed trials leave at most one lease
	duties := b.set.backups.Duties(b.jobs)
	duties[duty.Leases] = duty.Duty{
		Stuck: func() bool { return b.jobs.Recent(jobs.LeaseExpiry) != nil || role.Lag() > maxLessorLag },
		Try:   func(ctx context.Context) error { return g.tryLease(auth.Internal(ctx), id) },
	}
	b.judge.Run(ctx, role, duties, b.log)
}

// tryLease grants and revokes a lease without keys, which leaves the revision alone.
func (g *generation) tryLease(ctx context.Context, id int64) error {
	_, err := g.store.LeaseGrant(ctx, id, trialTTL)
	if err != nil && !errors.Is(err, store.ErrLeaseExists) && !errors.Is(err, store.ErrNoSpace) {
		return err
	}
	return g.revoke(ctx, id)
}
