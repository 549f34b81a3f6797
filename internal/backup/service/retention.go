package service

import (
	"math"
	"time"

	"github.com/keelson-io/keelson/internal/backup/protection"
	"github.com/keelson-io/keelson/internal/backup/scheduled"
)

// A backup expires only if no server of the data would keep it, whichever of them deletes.

// Keeps returns this server's retention, as precisely as the others store it.
func (s *Service) Keeps() (r protection.Retention) {
	if s.logStore != nil {
		r.Continuous = s.ContinuousRetention.Truncate(time.Millisecond)
	}
	if s.snapshotStore == nil {
		return r
	}
	r.Count, r.Age = min(s.retention.Count, protection.All), s.retention.Age.Truncate(time.Millisecond)
	r.Every = s.longestGap().Truncate(time.Millisecond)
	if s.retention == (scheduled.Retention{}) {
		r.Count = protection.All
	}
	return r
}

// otherRetentions implements backup.Options.Others.
func (s *Service) otherRetentions() (all []scheduled.Retention) {
	others, err := s.Protection.Refresh()
	if err != nil {
		s.Log.WithError(err).Warn("old backups are not removed")
		return []scheduled.Retention{{}}
	}
	for _, r := range others {
		if r.Count == protection.All {
			return []scheduled.Retention{{}}
		}
		if r.Count > 0 {
			all = append(all, scheduled.Retention{Count: r.Count})
		}
		if age := r.AgeFor(s.Protection.Keeps); age > 0 {
			all = append(all, scheduled.Retention{Age: age})
		}
	}
	return all
}

// longestContinuous implements continuous.Options.Longest.
func (s *Service) longestContinuous() (longest time.Duration) {
	others, err := s.Protection.Refresh()
	if err != nil {
		return math.MaxInt64
	}
	for _, r := range others {
		longest = max(longest, r.Continuous)
	}
	return longest
}
