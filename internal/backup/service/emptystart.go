package service

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"

	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/backup/lineage"
	"github.com/keelson-io/keelson/internal/backup/restore"
	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/base/shellquote"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// The reasons why a server without data does not start.
const (
	ErrUnmounted advice.Code = "data-not-mounted"
	ErrElsewhere advice.Code = "data-elsewhere"
	ErrSeveral   advice.Code = "several-stores"
	ErrForeign   advice.Code = "foreign-backup"
	ErrLogLacks  advice.Code = "continuous-backup-lacks-data"
)

// found is what a server without data has found.
type found struct {
	restore.Backups // Log is nil unless it has data

	claim     continuous.Claim
	start     lineage.EmptyStart
	elsewhere lineage.Record // of start.Elsewhere
}

// findBackup returns the backups if the server is to restore one, or errFirstStart, or why it must not start.
func (s *Service) findBackup(ctx context.Context) (*found, error) {
	f, err := s.readLocations(ctx)
	if err != nil {
		return nil, err
	}
	s.observe(f)
	switch outcome := f.start.Decide(); {
	case outcome == lineage.Restore, outcome == lineage.StartOver:
		return f, nil
	case outcome != lineage.StartEmpty:
		return nil, s.refusal(f, outcome)
	case f.Log != nil:
		return nil, fmt.Errorf("%s has data of unknown origin: check it with keelson snapshot status, and run keelson restore", s.logStore)
	}
	for _, location := range s.stores() {
		// A bucket may accept only conditional writes.
		if err := location.Try(ctx); err != nil && !errors.Is(err, objstore.ErrNotRemoved) && objstore.CheckCreate(ctx, location) != nil {
			return nil, fmt.Errorf("%s has no backup and is not writable (%s): mount its volume. "+
				"Only if this is a new installation, make it writable, and keelson starts empty", location, advice.Cause(err))
		}
	}
	return nil, errFirstStart
}

// listed is the content of one location.
type listed struct {
	names   []string
	records lineage.Records
}

func (s *Service) list(ctx context.Context, in objstore.Store) (l listed, err error) {
	if in == nil {
		return l, nil
	}
	if err := checkMounted("/", in.String()); err != nil {
		return l, err
	}
	if l.names, err = lineage.List(ctx, in, in == s.snapshotStore); err == nil {
		l.records, err = lineage.Read(ctx, in, l.names, nil)
	}
	return l, err
}

func (s *Service) readLocations(ctx context.Context) (*found, error) {
	if err := checkMounted("/", s.Location.Directory()); err != nil {
		return nil, err
	}
	f := new(found)
	inLog, err := s.list(ctx, s.logStore)
	if err == nil && s.logStore != nil {
		f.LogAt = s.logStore.String()
		f.Log, err = s.backupWithData(ctx)
	}
	if err != nil {
		return nil, err
	}
	inDir, err := s.list(ctx, s.snapshotStore)
	switch {
	case err == nil:
	case f.Log == nil:
		return nil, err
	case IsDeadDisk(err), errors.Is(err, lineage.ErrDamaged): // lineage.Holds keeps the newer snapshots that turn up
		s.Log.WithError(err).Warn("cannot check whether --snapshot-dir has a newer backup")
	default:
		return nil, advice.Hint(err, ". Its snapshots may be newer than the continuous backup. "+
			"If they are gone for good, stop keelson and run keelson restore %s", shellquote.Path(f.LogAt))
	}
	var timelines []lineage.Timeline
	if f.Log != nil {
		if f.claim, err = f.Log.LastClaim(ctx); err == nil {
			timelines, err = f.Log.Origins(ctx)
		}
	}
	f.Catalog = lineage.NewCatalog(lineage.Merge(inLog.records, inDir.records), inventory.Parse(slices.Values(inDir.names)), timelines)
	if s.snapshotStore != nil {
		f.AddFiles(s.snapshotStore.String(), f.Inventory)
	}
	if !objstore.IsS3(s.Dir) || s.RestoreOrigin != OriginOwn { // in a bucket, the marker may be another site's
		f.Presumed = f.Inventory.Owned(s.origin().Server)
	}
	if f.claim.RanIn(s.Host, s.Location.Directory()) {
		f.Presumed = append(f.Presumed, f.claim.Series)
	}
	return f, err
}

// observe completes the facts for the decision.
func (s *Service) observe(f *found) {
	own := f.Own(s.writer)
	e := lineage.EmptyStart{Choice: f.Choose(s.writer), OwnOnly: s.RestoreOrigin == OriginOwn, Anonymous: s.writer.IsAnonymous()}
	_, reset := f.Resolve(own.Series)
	_, shipped := f.TimelineOf(e.Record)
	e.OwnReset = reset && e.Reset
	e.LogLacks = s.logStore != nil && !shipped
	e.Unmounted = len(s.writer.Mount) < len(own.Writer.Mount)
	for _, r := range f.Elsewhere(s.writer) {
		if p := presence(r.Writer); p >= e.Elsewhere {
			e.Elsewhere, f.elsewhere = p, r
		}
	}
	f.start = e
}

// presence cannot look into a database, because a record has no credentials.
func presence(at lineage.Writer) lineage.Presence {
	switch {
	case !at.IsDirectory():
		return lineage.Unknown
	case layout.Inspect(at.Place).Database:
		return lineage.Present
	case layout.Lacks(at.Place, layout.Database) && len(lineage.MountOf(at.Place)) >= len(at.Mount):
		return lineage.Absent
	}
	return lineage.Unknown
}

func (s *Service) refusal(f *found, outcome lineage.Outcome) error {
	const startOver = "To start without data, run keelson reset"
	location, accept := s.stores()[0].String(), "run keelson restore"
	if !f.start.Stranger && !f.start.Reset {
		accept += ", or set --restore-origin=any"
	}
	switch outcome {
	case lineage.RefuseUnmounted:
		return ErrUnmounted.Errorf("the data was on a volume at %s, which is not mounted: mount it, or, if it is lost, run keelson restore %s --data-dir=%s",
			f.Own(s.writer).Writer.Mount, shellquote.Path(location), shellquote.Word(s.writer.Place))
	case lineage.RefuseElsewhere:
		state := "is"
		if f.start.Elsewhere == lineage.Unknown {
			state = "may still be"
		}
		return ErrElsewhere.Errorf("%s is empty, but this machine's data %s in %s: set --data-dir or --datastore back, or move the data with: %s. "+
			"To use a backup instead, run keelson restore. %s", s.Location, state, f.elsewhere.Writer.Place, s.moveCommand(f.elsewhere.Writer), startOver)
	case lineage.RefuseSeveral:
		return ErrSeveral.Errorf("%s has backups of different data, such as %s: find the right one with keelson snapshot list, and pass it to keelson restore. %s",
			location, f.start.Candidates(), startOver)
	case lineage.RefuseAnonymous:
		return ErrForeign.Errorf("this server has no data, and nothing tells its container from another site's, so the backups in %s may not be its own. "+
			"Their origin is %s. First set --machine-name. Then, if they are this site's, %s. %s",
			location, f.start.Origin(), accept, startOver)
	case lineage.RefuseForeign:
		return ErrForeign.Errorf("this server has no data, and the backups in %s are not its own. Their origin is %s. "+
			"If this machine replaces that one, %s. If it is another site, give it its own backup location. %s",
			location, f.start.Origin(), accept, startOver)
	}
	if len(f.Timelines) == 0 { // the snapshot may be much older than the backup on a missing volume
		return ErrLogLacks.Errorf("%s has no continuous backup with data, although snapshots exist: mount its volume, or run keelson restore %s",
			s.logStore, shellquote.Path(s.snapshotStore.String()))
	}
	return ErrLogLacks.Errorf("%s ends with other data than this server had last. Its origin is %s. To restore this server's own backup, run keelson restore",
		s.logStore, f.Of(f.Timelines[len(f.Timelines)-1].Series).Origin())
}

// moveCommand returns the shell command that copies the data of from to this server's location.
// Unlike an import, a copy of the files keeps the history and a node's membership.
func (s *Service) moveCommand(from lineage.Writer) string {
	if from.IsDirectory() && s.writer.IsDirectory() {
		return fmt.Sprintf("cp -a %s %s", shellquote.Path(from.Place+"/."), shellquote.Path(s.writer.Place+"/"))
	}
	if from.IsDirectory() {
		return "keelson restore " + shellquote.Path(from.Place)
	}
	return "keelson snapshot save moved.db --datastore=OLD-URL && keelson restore moved.db"
}

// backupWithData returns nil if the location can be read and nothing was ever backed up to it.
func (s *Service) backupWithData(ctx context.Context) (*continuous.Backup, error) {
	b, err := continuous.Open(ctx, s.logStore, s.keys)
	switch {
	case errors.Is(err, continuous.ErrNoBackup):
		return nil, s.refuseUsed(ctx)
	case errors.Is(err, os.ErrNotExist):
		return nil, fmt.Errorf("%w: mount the volume that has the backup, or create the directory if this is the first start", err)
	case err != nil:
		return nil, err
	}
	timelines, err := b.Timelines(ctx)
	if slices.ContainsFunc(timelines, func(t continuous.Timeline) bool { return !t.Empty() }) {
		return b, err
	}
	if err != nil {
		return nil, err
	}
	return nil, s.refuseUsed(ctx)
}

// refuseUsed fails if the location has the remains of a backup, or scheduled snapshots with data
// that this server would not have made: they may be much older than the lost data.
func (s *Service) refuseUsed(ctx context.Context) error {
	sizes, err := s.logStore.Sizes(ctx)
	if s.Dir != s.Continuous && inventory.Parse(maps.Keys(sizes)).HasData() {
		return fmt.Errorf("%s has scheduled snapshots, but no continuous backup with data: restore one with keelson restore", s.logStore)
	}
	if err := continuous.CheckUnused(sizes); err != nil {
		return fmt.Errorf("%s: %w", s.logStore, err)
	}
	if err != nil {
		return err
	}
	return continuous.ConfirmEmpty(ctx, s.logStore)
}
