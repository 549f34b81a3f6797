package service

import (
	"context"
	"errors"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/lease/duty"
	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// shippingGrace is how long an upload may be overdue before other servers are asked whether they could do it.
const shippingGrace = 10 * time.Second

// Duties returns the backups that this server makes while it leads. Call it after Attach.
func (s *Service) Duties(monitor *jobs.Monitor) map[duty.Kind]duty.Duty {
	duties := make(map[duty.Kind]duty.Duty)
	if s.logStore != nil {
		stuck := func() bool { return !s.isDrill() && s.metrics.Lag() > s.ContinuousInterval+shippingGrace }
		duties[duty.Continuous] = duty.Duty{Stuck: stuck, Try: s.trial(s.logStore)}
	}
	if s.snapshotStore != nil {
		stuck := func() bool { return monitor.Failing(jobs.Backup) || s.snapshotsUnusable() }
		duties[duty.Snapshots] = duty.Duty{Stuck: stuck, Try: s.trial(s.snapshotStore)}
	}
	return duties
}

// snapshotsUnusable covers a location that hangs, so that no attempt ever fails.
func (s *Service) snapshotsUnusable() bool {
	families, _ := s.snapshotMetrics.Gather() // gauges and counters cannot fail
	for _, f := range families {
		if f.GetName() == "keelson_backup_unusable" {
			return f.GetMetric()[0].GetGauge().GetValue() > 0
		}
	}
	return false
}

// trial returns a test write to a location. A share that hangs blocks only one goroutine.
func (s *Service) trial(location objstore.Store) func(context.Context) error {
	return func(ctx context.Context) error {
		select {
		case result := <-s.trying.DoChan(location.String(), func() (any, error) { return nil, s.tryWriting(ctx, location) }):
			return result.Err
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (s *Service) tryWriting(ctx context.Context, location objstore.Store) error {
	switch err := location.Try(ctx); {
	case errors.Is(err, objstore.ErrNotRemoved), errors.Is(err, objstore.ErrNotReplaced):
		return nil // backups need neither right
	case objstore.IsDenied(err) && location == s.logStore: // its bucket may accept only conditional writes
		return objstore.CheckCreate(ctx, location)
	default:
		return err
	}
}
