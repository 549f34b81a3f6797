package embed

import (
	"context"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/pkg/archive"
)

// newHistory returns the archive of compacted versions, or nil if there must be none. A server
// without --history-retention has one too, since the data may already have a history.
func (b *backend) newHistory() *archive.Archive {
	set, blobs := b.set, b.set.place.History()
	if set.HistoryRetention == 0 && (set.HistoryEvents || set.HistoryMaxBytes != DefaultHistoryBytes) {
		b.log.Warn("--history-events and --history-max-bytes have no effect without --history-retention: set it to a time such as 24h, or remove them")
	}
	if blobs == nil || set.HistoryRetention == 0 && set.DiscardHistory {
		return nil
	}
	return archive.New(blobs, archive.Options{
		Retention: set.HistoryRetention, MaxBytes: set.HistoryMaxBytes, Events: set.HistoryEvents, Logger: b.log,
		Clock: clock(set.Now), Shared: set.place.Directory() == "",
		// A forced cluster may continue from older data, with other writes at the same revisions.
		Replicated: b.node != nil && !b.aboutToForce(),
	})
}

// clock dates the history like the records in it.
type clock func() time.Time

func (c clock) Now() time.Time {
	if c == nil || c().Unix() == 0 { // the epoch leaves records undated
		return time.Now()
	}
	return c()
}

// aboutToForce reports whether opening the data will obey --force-new-cluster, or else fail.
// A leftover flag is ignored.
func (b *backend) aboutToForce() bool {
	return b.set.Cluster.ForceNewCluster && !layout.Inspect(b.set.place.Directory()).ForceUsed
}

// A lower retention applies once several checks in a row allow it. After an outage of the
// database, running servers look stopped until their next report.
const (
	retentionChecks = 3
	retentionPause  = 5 * time.Second
)

// lowerRetention ends a retention that a shared database has recorded, once no running server has it.
func (s *Server) lowerRetention(ctx context.Context) {
	history, own := s.backend.history, s.set.HistoryRetention
	for passed := 0; history != nil && own > 0 && jobs.Sleep(ctx, retentionPause); {
		limit, known := own, false
		if history.Retention() > own {
			limit, known = s.reporter.LongestRetention(ctx, own)
		}
		passed++
		if !known || limit >= history.Retention() {
			passed = 0
		} else if passed >= retentionChecks {
			history.LimitRetention(ctx, limit)
		}
	}
}
