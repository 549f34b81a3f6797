package service

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/backup/lineage"
	"github.com/keelson-io/keelson/internal/backup/notice"
	"github.com/keelson-io/keelson/internal/backup/scheduled"
	"github.com/keelson-io/keelson/internal/eventlog/bump"
	"github.com/keelson-io/keelson/internal/storage/layout"
)

// comparison is the state of the search for later writes in one kind of backup. No request waits for it.
type comparison struct {
	baseline atomic.Pointer[lineage.Baseline] // nil until a node has caught up
	file     baselineFile
	done     atomic.Bool // the location has answered
	found    atomic.Bool // it had a later snapshot; two servers that look alike must not raise each other forever
	made     sync.Map    // the names of this process's snapshots
}

// isShared reports whether other servers may back up the same data.
func (s *Service) isShared() bool { return s.server.IsNode || s.Location.Directory() == "" }

// prepareComparisons is called before any client writes.
func (s *Service) prepareComparisons() {
	if s.snapshotStore != nil {
		s.prepareComparison(&s.ofSnapshots, layout.SnapshotBaseline)
	}
	if s.logStore != nil {
		s.prepareComparison(&s.ofLog, layout.LogBaseline)
	}
}

func (s *Service) prepareComparison(c *comparison, file string) {
	if s.server.IsNode {
		return
	}
	b := &lineage.Baseline{Skipped: s.server.Newest().Skipped()}
	b.Revision, _ = s.server.Newest().Revision()
	c.baseline.Store(b)
	if s.isShared() {
		return
	}
	c.file.path = filepath.Join(s.Location.Directory(), file)
	if !s.isWritten() {
		return
	}
	resumed := c.file.resume(*b, s.crashed)
	c.baseline.Store(&resumed)
	if err := c.file.write(resumed); err != nil {
		s.Log.WithError(err).Warn("cannot record the revision at startup, so a restart while the backups are unreachable can hide a rollback")
	}
}

// recordStop follows the last write of a client.
func (s *Service) recordStop() {
	revision, _ := s.server.Newest().Revision()
	for _, c := range []*comparison{&s.ofSnapshots, &s.ofLog} {
		if err := c.file.recordStop(c.baseline.Load(), revision); err != nil {
			s.Log.WithError(err).Warn("cannot record the revision at shutdown")
		}
	}
}

// finish notes that the location has answered.
func (c *comparison) finish() error {
	err := c.file.remove()
	c.done.Store(err == nil)
	return err
}

// comparedPlace tells a comparison of the server's own snapshots.
type comparedPlace struct {
	scheduled.Place
	*comparison
}

// Keep implements backup.Place.
func (p comparedPlace) Keep(ctx context.Context, path, name string) error {
	if scheduled.IsAuxiliary(name) {
		return p.Place.Keep(ctx, path, name)
	}
	p.made.Store(name, true)
	if err := p.Place.Keep(ctx, path, name); err != nil {
		return err
	}
	return p.file.remove() // the location may not allow a listing
}

// currentRevision includes all that any server has backed up. The first result is a node's baseline.
func (s *Service) currentRevision(ctx context.Context) (int64, error) {
	st, err := s.server.Serving(ctx)
	if err == nil {
		err = st.Fence(ctx)
	}
	if err != nil {
		return 0, err
	}
	revision, _ := st.Revision()
	b := &lineage.Baseline{Revision: revision}
	s.ofSnapshots.baseline.CompareAndSwap(nil, b)
	s.ofLog.baseline.CompareAndSwap(nil, b)
	return revision, nil
}

// baselineOf follows a call of currentRevision.
func (s *Service) baselineOf(c *comparison) lineage.Baseline {
	b := *c.baseline.Load()
	b.Skipped = slices.Concat(b.Skipped, s.server.Newest().Skipped())
	if s.isShared() {
		b.Time = s.started.Time(time.Now())
	}
	return b
}

// compareSnapshots follows a listing of the snapshots.
func (s *Service) compareSnapshots(ctx context.Context) error {
	c, own := s.keeper.Catalog()
	current, err := s.currentRevision(ctx)
	if err != nil {
		return err
	}
	settled := s.isShared() && s.ofSnapshots.done.Load() // rely on the other servers' clocks only once
	for _, found := range slices.Backward(c.SnapshotsOfData(own)) {
		baseline := s.baselineOf(&s.ofSnapshots)
		if _, made := s.ofSnapshots.made.Load(found.String()); made || settled {
			baseline.Revision = current
		}
		if !s.ofSnapshots.found.Load() && baseline.Lacks(found.Revision, found.Time, current) {
			later := notice.Notice{Series: found.ID, Backup: s.snapshotPath(c, found), State: found.Time, Revision: found.Revision}
			if err := s.reportLater(ctx, &s.ofSnapshots, later, current); err != nil {
				return err
			}
			s.ofSnapshots.found.Store(true)
		}
	}
	return s.ofSnapshots.finish()
}

// compareLog implements continuous.Options.Compare.
func (s *Service) compareLog(ctx context.Context, last continuous.Timeline, diverged bool) (lacks bool, _ error) {
	current, err := s.currentRevision(ctx)
	if err != nil {
		return false, err
	}
	lacks = diverged || !s.ofLog.done.Load() && s.baselineOf(&s.ofLog).Lacks(last.Newest.Revision, last.Newest.Time, current)
	if lacks {
		if err := s.check(ctx, s.logStore); err != nil && !errors.Is(err, lineage.ErrDamaged) { // the notice needs a record
			return false, err
		}
		later := notice.Notice{
			Series: last.Series(), Backup: s.logStore.String(), Timeline: last.Number, State: last.Newest.Time, Revision: last.Newest.Revision,
		}
		if err := s.reportLater(ctx, &s.ofLog, later, current); err != nil {
			return false, err
		}
	}
	return lacks, s.ofLog.finish()
}

// compareReplaced implements continuous.Options.Replaced. Another server may have shipped to last after the restore at startup.
func (s *Service) compareReplaced(ctx context.Context, last continuous.Timeline) {
	c, own := s.keeper.Catalog() // the shipper's call of discarded has read the location
	restore, _, atStartup := c.StartupRestore(own, last.Series())
	if atStartup && last.Newest.Revision > restore.Base {
		s.keeper.Report(ctx, notice.Notice{
			Kind: notice.Unrestored, Series: last.Series(), Origin: restore.Origin, Backup: s.logStore.String(), Timeline: last.Number,
			State: last.Newest.Time, Revision: last.Newest.Revision, Base: restore.Base, Damaged: !last.Restorable(),
		}, 0, false)
	}
}

// reportLater acts on a backup with writes that the data lacks. The notice comes first, since the raise hides the loss.
func (s *Service) reportLater(ctx context.Context, in *comparison, later notice.Notice, current int64) error {
	c, own := s.keeper.Catalog()
	later.Origin = c.Of(later.Series).Origin()
	later.Kind = c.Lacking(own, later.Series, presence(c.Of(later.Series).Writer))
	later.Base = s.baselineOf(in).Before(later.Revision)
	raise := later.Kind == notice.Rollback && !bump.IsRestore(later.Revision, current)
	s.keeper.Report(ctx, later, in.baseline.Load().Revision, raise)
	if !raise {
		return nil
	}
	return s.raise(ctx, later)
}

// wasAway implements continuous.Options.WasAway.
func (s *Service) wasAway(last continuous.Timeline) bool {
	s.displacing.Store(&last)
	c, own := s.keeper.Catalog()
	return c.ServedInstead(own, last.Series())
}

// ranHere implements continuous.Options.RanHere.
func (s *Service) ranHere(series string) bool {
	c, _ := s.keeper.Catalog()
	return c.Relation(s.writer, series) <= lineage.OtherPlace
}

// outrankInterim raises data that has come back above the data that was served in its place.
func (s *Service) outrankInterim(ctx context.Context) error {
	c, own := s.keeper.Catalog()
	current, _ := s.server.Newest().Revision()
	for _, n := range c.Notices(own.Series) {
		if reached := c.Reached(n.Series); c.ServedInstead(own, n.Series) && !bump.IsRestore(reached, current) {
			return s.raise(ctx, notice.Notice{Origin: n.Origin, Revision: reached, State: n.Time})
		}
	}
	return nil
}

// openNotices adds to each notice what is at stake, and to those of interim data its best backup, if it has any.
func (s *Service) openNotices(c lineage.Catalog) []notice.Notice {
	all := slices.Clone(s.keeper.Notices())
	for i, n := range all {
		if n.Kind != notice.Shared {
			all[i].Changed = new(s.server.Newest().ChangedSince(n.Base))
		}
		switch last, snapshots := s.displacing.Load(), c.Snapshots(n.Series); {
		case n.Kind == notice.Unrestored && n.Timeline == 0:
			all[i].Backup = strings.TrimSuffix(s.snapshotStore.String(), "/") + "/" + n.Backup
		case n.Kind != notice.Interim:
		case last != nil && last.Series() == n.Series && last.Restorable():
			all[i].Backup, all[i].Timeline = s.logStore.String(), last.Number
		case len(snapshots) > 0:
			all[i].Backup = s.snapshotPath(c, snapshots[len(snapshots)-1])
		}
	}
	return all
}

func (s *Service) raise(ctx context.Context, later notice.Notice) error {
	st, err := s.server.Serving(ctx)
	if err == nil {
		err = st.Raise(ctx, later.Revision, bump.ForAge(time.Since(later.State)))
	}
	if err == nil {
		raised, _ := st.Revision()
		s.Log.WithFields(logrus.Fields{"origin": later.Origin, "reached": later.Revision, "raised": raised}).
			Error("the data lacks writes that clients have seen, so the revision was raised and clients list again: run keelson status")
	}
	return err
}

// holdsSnapshot implements backup.Options.Held.
func (s *Service) holdsSnapshot(name string) bool {
	if s.isWritten() && !s.ofSnapshots.done.Load() { // any of them may be a later state
		return true
	}
	found, _ := inventory.ParseName(name)
	c, own := s.keeper.Catalog()
	return lineage.Holds(c.Notices(own.Series), found)
}

// holdsTimeline implements continuous.Options.Held.
func (s *Service) holdsTimeline(number int64) bool {
	return lineage.HoldsTimeline(s.keeper.Notices(), number)
}
