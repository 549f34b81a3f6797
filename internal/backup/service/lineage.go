package service

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/backup/lineage"
	"github.com/keelson-io/keelson/internal/backup/notice"
	"github.com/keelson-io/keelson/internal/backup/scheduled"
	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/base/wallclock"
	"github.com/keelson-io/keelson/internal/cluster/memberfile"
	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// stores returns the configured locations, that of the continuous backup first.
func (s *Service) stores() []objstore.Store {
	return slices.Compact(slices.DeleteFunc([]objstore.Store{s.logStore, s.snapshotStore}, func(in objstore.Store) bool { return in == nil }))
}

func (s *Service) here() lineage.Writer {
	return lineage.Here(s.Host, s.MachineName, s.Name, s.Location.String())
}

func (s *Service) prepareLineage(registry prometheus.Registerer) {
	dir := s.Location.Directory()
	known := s.restored.Record
	if !known.Exists() {
		known = lineage.Load(dir)
	}
	every := s.longestGap()
	s.keeper = lineage.NewKeeper(dir, known, s.snapshotStore, s.logStore, func(data string) (lineage.Store, bool) {
		store := lineage.Store{Writer: s.here(), Data: data, Every: every}
		if b := cmp.Or(s.ofLog.baseline.Load(), s.ofSnapshots.baseline.Load()); b != nil {
			store.Revision = b.Revision
		}
		if s.server.IsNode {
			founded, _ := os.ReadFile(filepath.Join(dir, layout.BackupID)) // only a founder has one
			store.Founded, store.Recovery = strings.TrimSpace(string(founded)), memberfile.LoadRecovery(dir)
			store.Member = known.Data != data || layout.Inspect(dir).Marker == layout.Shared
		}
		return store, s.isWritten()
	})
	gauge := func(name, help string, kinds ...notice.Kind) {
		promauto.With(registry).NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, func() (count float64) {
			for _, n := range s.keeper.Notices() {
				if slices.Contains(kinds, n.Kind) {
					count++
				}
			}
			return count
		})
	}
	gauge("keelson_restore_unacknowledged", "Above 0 if the data may lack writes because of a restore at startup or a rollback, "+
		"or because other data was served in its place. keelson status --acknowledge resets it.",
		notice.OwnRestore, notice.ForeignRestore, notice.Interim, notice.Rollback, notice.Unrestored)
	gauge("keelson_backup_other_stores", "Number of other stores with snapshots in --snapshot-dir that are not acknowledged.", notice.Shared)
}

func (s *Service) isWritten() bool { return s.server.Newest().Position() > 0 }

// longestGap returns the longest time between two scheduled snapshots, or 0 without a schedule.
func (s *Service) longestGap() (longest time.Duration) {
	if s.snapshotStore == nil {
		return 0
	}
	at := s.schedule.Next(wallclock.Earliest) // a fixed start gives the same result each time
	for end, n := at.AddDate(0, 2, 0), 0; at.Before(end) && n < 2000; n++ {
		next := s.schedule.Next(at)
		longest = max(longest, next.Sub(at))
		at = next
	}
	return longest
}

// watchLineage keeps the record of the data in a location, and notices other stores there.
func (s *Service) watchLineage(ctx context.Context, in objstore.Store, checked func()) {
	defer checked()
	for !s.isWritten() {
		checked()
		if !jobs.Sleep(ctx, time.Second) {
			return
		}
	}
	var first *inventory.Inventory
	failures := 0
	for ctx.Err() == nil {
		reopened := s.server.Now().Next
		err := s.check(ctx, in)
		checked()
		if ctx.Err() != nil {
			break
		}
		pause := time.Minute
		if objstore.IsS3(in.String()) {
			pause *= 15
		}
		if err != nil {
			failures++
			if failures == 3 { // the backups create a missing directory before that
				s.Log.WithError(err).WithField("place", in.String()).Warn("cannot record or check the origin of the backups; trying again")
			}
			jobs.Sleep(ctx, jobs.Backoff{First: 2 * time.Second, Last: 32 * time.Second}.Nth(failures))
			continue
		}
		failures = 0
		s.guard.recheck(ctx, in)
		if in == s.snapshotStore {
			c, own := s.keeper.Catalog()
			if s.server.IsNode && c.HasSwitched(own) {
				s.keeper.Link(ctx, own.Series, s.server.AskEarlier(ctx, own.Series))
			}
			first = cmp.Or(first, &c.Inventory)
			s.markDrills(ctx, c, own, first)
			pause = min(pause, time.Until(s.schedule.Next(time.Now())))
		}
		select {
		case <-time.After(pause):
		case <-reopened:
		case <-ctx.Done():
		}
	}
	if failures == 0 {
		s.lastLook(context.WithoutCancel(ctx), in, first)
	}
}

// lastLookTimeout limits how long a location can hold up a stop.
const lastLookTimeout = 5 * time.Second

// lastLook settles at a clean stop which copies were drills. Any that starts later has replaced this server.
func (s *Service) lastLook(ctx context.Context, in objstore.Store, first *inventory.Inventory) {
	_, _ = within(ctx, lastLookTimeout, func(ctx context.Context) (any, error) { // a failure has the effect of a crash
		s.answerCopies(ctx, in)
		if first != nil {
			c, own := s.keeper.Catalog()
			s.markDrills(ctx, c, own, first)
		}
		return nil, nil
	})
}

// answerCopies records that this server has run beside the copies of its data that a location knows of.
func (s *Service) answerCopies(ctx context.Context, in objstore.Store) {
	if _, own := s.keeper.Catalog(); s.keeper.HasRead(in, own.Data) {
		_ = s.keeper.Sync(ctx, in, own.Data) // watchLineage repeats it, and reports a failure
	}
}

// check records the data in a location, and acts on what else is there.
func (s *Service) check(ctx context.Context, in objstore.Store) error {
	if _, err := s.currentRevision(ctx); err != nil { // a node needs its baseline before it waits for the location
		return err
	}
	data, err := s.server.Now().Log.Name(ctx)
	if err != nil {
		return err
	}
	err = s.keeper.Sync(ctx, in, data)
	defer s.purges.noteListing() // after any raise of the revision
	if !s.keeper.HasRead(in, data) {
		return err
	}
	err = errors.Join(err, s.outrankInterim(ctx))
	if in == s.snapshotStore {
		err = errors.Join(err, s.compareSnapshots(ctx))
	}
	return err
}

// markDrills marks the snapshots that a copy of this data makes while this server runs, so that no other
// machine restores them by itself. A copy that was there first may be this server's replacement.
func (s *Service) markDrills(ctx context.Context, c lineage.Catalog, own lineage.Record, first *inventory.Inventory) {
	earlier := first.WithData()
	for series, snapshots := range c.Inventory.WithData() {
		if slices.Index(c.Ancestry(series), own.Series) < 1 || earlier[series] != nil && !first.HasDrill(series) {
			continue
		}
		for _, found := range snapshots {
			if !c.Inventory.IsDrill(found) { // the next round repeats a failure
				_ = s.snapshotStore.Put(ctx, found.DrillMarker(), []byte("This snapshot is of a restore drill.\n"))
			}
		}
	}
}

// expireEarlier implements backup.Options.ExpireEarlier.
func (s *Service) expireEarlier(ctx context.Context) (removed int, _ error) {
	_, own := s.keeper.Catalog()
	data, err := s.server.Now().Log.Name(ctx)
	if err != nil || data != own.Data {
		return 0, err
	}
	if err := s.keeper.Sync(ctx, s.snapshotStore, data); err != nil {
		return 0, err
	}
	if err := s.keeper.Unread(s.snapshotStore); err != nil {
		return 0, err
	}
	c, own := s.keeper.Catalog()
	expired := c.Expired(own, s.retention.Count, s.retention.Age, time.Now())
	if len(expired) == 0 {
		return 0, nil
	}
	for _, other := range s.otherRetentions() {
		agreed := c.Expired(own, other.Count, other.Age, time.Now())
		expired = slices.DeleteFunc(expired, func(old inventory.Snapshot) bool { return !slices.Contains(agreed, old) })
	}
	for _, old := range expired {
		if err := s.snapshotStore.Remove(ctx, c.Inventory.File(old)); err != nil {
			return removed, err
		}
		removed++
	}
	return removed, nil
}

// discarded implements continuous.Options.Discarded. Another node may have recorded the reset just now.
func (s *Service) discarded(ctx context.Context, old, data string) bool {
	err := s.keeper.Sync(ctx, s.logStore, data)
	c, own := s.keeper.Catalog()
	return err == nil && own.Data == data && c.Discarded(old, own.Series)
}

// migratedFrom implements continuous.Options.MigratedFrom.
func (s *Service) migratedFrom(name, series string) bool {
	c, _ := s.keeper.Catalog()
	return c.MigratedFrom(name, series)
}

// grewFrom implements continuous.Options.GrewFrom.
func (s *Service) grewFrom(t lineage.Timeline) bool {
	c, own := s.keeper.Catalog()
	return c.GrewFrom(own.Series, t)
}

// describeOrigin implements backup.Origin.Describe.
func (s *Service) describeOrigin(ctx context.Context, series string) string {
	l, err := s.list(ctx, s.snapshotStore)
	if err != nil {
		return "unknown"
	}
	return l.records.Of(series).Origin()
}

// Origin returns where the data comes from, or nil if that is not recorded.
func (s *Service) Origin() *health.Origin {
	if s.keeper == nil {
		return nil
	}
	select {
	case <-s.checked:
	case <-time.After(250 * time.Millisecond):
		if s.RestoreIfEmpty && s.Location.Directory() == "" { // only the locations know of an earlier restore
			return &health.Origin{Unread: true}
		}
	}
	c, own := s.keeper.Catalog()
	if !own.Exists() || !s.isWritten() {
		return nil
	}
	origin := &health.Origin{
		Lineage: c.Of(own.Series).Lineage, Series: own.Series, Notices: s.openNotices(c), Acknowledged: own.Acknowledged,
		Restored: own.Began == lineage.Restored,
		Mixed:    c.HasOthers(own), Anonymous: s.RestoreIfEmpty && s.RestoreOrigin == OriginOwn && own.Writer.IsAnonymous(),
	}
	if s.retention != (scheduled.Retention{}) {
		origin.Leftovers = c.Leftovers(own)
	}
	if earlier, _ := c.Resolve(own.Series); slices.Index(c.Ancestry(own.Series), earlier.Series) > 0 {
		newest, _ := c.Snapshot(earlier, own.Since)
		origin.Inherited = newest.Time
	}
	return origin
}

// Earlier returns the series of the data, and those that it has had before. It does no I/O.
func (s *Service) Earlier() *health.Origin {
	if s.keeper == nil {
		return nil
	}
	c, own := s.keeper.Catalog()
	return &health.Origin{Series: own.Series, Earlier: c.Earlier(own)}
}

// Acknowledge clears the notices of Origin.
func (s *Service) Acknowledge(ctx context.Context) {
	if s.keeper != nil {
		s.keeper.Acknowledge(ctx)
	}
}

// SnapshotLifetime returns about how long a scheduled snapshot stays.
func (s *Service) SnapshotLifetime() time.Duration {
	return max(s.retention.Age, time.Duration(cmp.Or(s.retention.Count, lineage.LeastKept))*s.longestGap())
}
