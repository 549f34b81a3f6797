package embed

import (
	"context"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/cluster/memberfile"
	"github.com/keelson-io/keelson/internal/history/archive"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/registry"
)

// newHistory returns the archive of compacted versions, or nil if there must be none. A server
// without --history-retention has one too, since the data may already have a history.
func (b *backend) newHistory() *archive.Archive {
	set, blobs := b.set, b.set.place.History()
	if blobs == nil || set.HistoryRetention == 0 && set.DiscardHistory {
		return nil
	}
	return archive.New(blobs, archive.Options{
		Retention: set.HistoryRetention, MaxBytes: set.HistoryMaxBytes, Events: set.HistoryEvents, Logger: b.log,
		AtLeastRetention: set.HistoryByPreset,
		AtLeastMaxBytes:  set.HistoryMaxBytes == defaultHistoryBytes && !slices.Contains(set.Waived, "history-max-bytes"),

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

// aboutToForce reports whether opening the data will obey --force-new-cluster or keelson join --recover, or else fail.
// A leftover flag is ignored.
func (b *backend) aboutToForce() bool {
	dir := b.set.place.Directory()
	requested := dir != "" && memberfile.RequestIn(dir) == memberfile.Requested && registry.IsNode(dir)
	return requested || b.set.Cluster.ForceNewCluster && !layout.Inspect(dir).ForceUsed
}

// A lower retention applies once several checks in a row allow it. After an outage of the
// database, running servers look stopped until their next report.
const (
	retentionChecks    = 3
	retentionPause     = 5 * time.Second
	retentionIdlePause = 5 * time.Minute // between a node's checks while its own retention is in force
)

// ownRetention returns how long this server wants the history to be kept.
func (s *Server) ownRetention() time.Duration {
	if history := s.backend.history; history != nil && s.set.HistoryByPreset {
		return max(s.set.HistoryRetention, history.Retention())
	}
	return s.set.HistoryRetention
}

// followRetention keeps the longest retention of the running servers in force.
func (s *Server) followRetention(ctx context.Context) {
	history := s.backend.history
	var checked time.Time
	for passed := 0; history != nil && s.set.HistoryRetention > 0 && jobs.Sleep(ctx, retentionPause); {
		own, inForce := s.ownRetention(), history.Retention()
		if inForce <= own && (s.backend.node == nil || time.Since(checked) < retentionIdlePause) { // a database records longer ones
			continue
		}
		longest, known := s.reporter.LongestRetention(ctx, own)
		if known {
			checked = time.Now()
		}
		passed++
		if !known || longest == inForce {
			passed = 0
		} else if longest > inForce || passed >= retentionChecks {
			history.AgreeOnRetention(ctx, longest)
			passed = 0
		}
	}
}
