package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/backup/agekey"
	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/backup/restore"
	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/base/shellquote"
	"github.com/keelson-io/keelson/internal/format/bump"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/pkg/snapshot"
	"github.com/keelson-io/keelson/pkg/snapshot/datalog"
	"github.com/keelson-io/keelson/pkg/snapshot/etcdfile"
)

// Restore is --restore-if-empty: it restores a backup if the datastore has no data. It implements
// driver.Config.Restore, and always writes the data of a single server, from which a cluster can grow.
func (s *Service) Restore(ctx context.Context, cfg driver.Config, dryRun bool) (found bool, err error) {
	if !s.RestoreIfEmpty {
		return false, nil
	}
	cfg.Cluster.InitialCluster = ""
	job := &restore.Job{To: s.Location, Config: cfg}
	target, err := job.Target()
	if err == nil && !dryRun {
		err = target.Check(ctx)
	}
	if err == nil {
		err = s.awaitRestore(ctx, func(ctx context.Context) error {
			b, file, err := s.findBackup(ctx)
			switch {
			case err != nil || dryRun:
				return err
			case b != nil:
				return s.restoreContinuous(ctx, job, b)
			}
			return s.restoreSnapshot(ctx, job, file)
		})
	}
	switch {
	case err == nil:
		return true, nil
	case errors.Is(ctx.Err(), context.Canceled): // the error would blame the backup or its storage
		return false, fmt.Errorf("--restore-if-empty was interrupted: %w", ctx.Err())
	case errors.Is(err, datalog.ErrExists), errors.Is(err, datalog.ErrInUse): // RefuseEmpty looks again
	case !errors.Is(err, errFirstStart):
		return false, fmt.Errorf("--restore-if-empty: %w", err)
	case !dryRun:
		s.Log.Info("starting without data: the location has no backup, and its subdirectories are not searched")
	}
	return false, nil
}

var errFirstStart = errors.New("nothing was ever backed up")

// findBackup returns the continuous backup if one is configured, or else the name of a snapshot, or errFirstStart.
func (s *Service) findBackup(ctx context.Context) (b *continuous.Backup, file string, err error) {
	if err := checkMounted("/", s.Location.Directory()); err != nil {
		return nil, "", err
	}
	for _, location := range []objstore.Store{s.logStore, s.snapshotStore} {
		if location == nil {
			continue
		}
		if err := checkMounted("/", location.String()); err != nil {
			return nil, "", err
		}
		if location == s.logStore {
			b, err = s.backupWithData(ctx)
		}
		if location == s.snapshotStore && b == nil && err == nil {
			file, err = s.newestSnapshot(ctx)
		}
		if file != "" && s.logStore != nil { // the snapshot may be much older than the backup on a missing volume
			return nil, "", fmt.Errorf("%s has no continuous backup with data, although snapshots exist: mount its volume, or run keelson restore %s",
				s.logStore, shellquote.Word(location.String()))
		}
		if b != nil || file != "" || err != nil {
			return b, file, err
		}
		// A bucket may accept only conditional writes.
		if err := location.Try(ctx); err != nil && !errors.Is(err, objstore.ErrNotRemoved) && objstore.CheckCreate(ctx, location) != nil {
			return nil, "", fmt.Errorf("%s has no backup and is not writable (%s): mount its volume. "+
				"Only if this is a new installation, make it writable, and keelson starts empty", location, advice.Cause(err))
		}
	}
	return nil, "", errFirstStart
}

func (s *Service) newestSnapshot(ctx context.Context) (string, error) {
	inv, err := s.listSnapshots(ctx)
	newest, rival := inv.Of(s.origin().Server).WithoutDrills().Successor()
	if rival.ID != "" {
		return "", fmt.Errorf("%s has snapshots of different data, such as %s and %s: pass the right one to keelson restore. "+
			"For a new datastore, set --snapshot-dir to an empty location", s.snapshotStore, inv.File(newest), inv.File(rival))
	}
	if other := inv.NewerThan(newest.Revision, newest.Time); other != "" && newest.ID != "" {
		s.Log.Warnf("ignoring the newer snapshot %s, which another server made: to use it, pass it to keelson restore", other)
	}
	return inv.File(newest), err
}

func (s *Service) listSnapshots(ctx context.Context) (inventory.Inventory, error) {
	names, err := s.snapshotStore.List(ctx, inventory.Prefix)
	hidden, hiddenErr := s.snapshotStore.List(ctx, inventory.HiddenPrefix)
	return inventory.Parse(slices.Values(append(names, hidden...))), cmp.Or(err, hiddenErr)
}

func (s *Service) restoreSnapshot(ctx context.Context, job *restore.Job, file string) error {
	path := strings.TrimSuffix(s.snapshotStore.String(), "/") + "/" + file
	log := s.Log.WithField("backup", path)
	log.Info("there is no data; reading the newest snapshot")
	src, err := s.openSnapshot(ctx, path)
	if err != nil {
		return fmt.Errorf("%s: %w; to use another snapshot, pass it to keelson restore", path, err)
	}
	defer src.Close()
	job.Bump = bump.ByClock()
	return s.copyIn(ctx, job, src, file, log, "restored the snapshot")
}

func (s *Service) openSnapshot(ctx context.Context, path string) (_ snapshot.Source, err error) {
	var file *os.File
	temporary := func(size int64) (_ io.Writer, err error) {
		file, err = snapshot.Aside{Beside: s.DataDir}.File(size)
		return file, err
	}
	if objstore.IsS3(path) {
		err = objstore.Fetch(ctx, path, s.s3Options(), temporary, nil)
	} else {
		file, err = os.Open(path)
	}
	if sealed := file; err == nil && strings.HasSuffix(path, agekey.Suffix) {
		defer sealed.Close()
		size, _ := sealed.Seek(0, io.SeekEnd) // after a failure, so does Decrypt
		if _, err = temporary(size); err == nil {
			err = s.keys.Decrypt(file, io.NewSectionReader(sealed, 0, size))
		}
	}
	if err != nil {
		_ = file.Close() // may be nil
		return nil, err
	}
	src, err := etcdfile.OpenFile(ctx, file, etcdfile.OpenOptions{})
	if err == nil && !src.HasChecksum() {
		err = errors.Join(errNoChecksum, src.Close())
	}
	return src, err
}

func (s *Service) restoreContinuous(ctx context.Context, job *restore.Job, b *continuous.Backup) error {
	log := s.Log.WithField("backup", s.logStore.String())
	log.Info("there is no data; reading the continuous backup")
	if err := b.CheckMounted(ctx, s.Location.Directory()); err != nil {
		return err
	}
	src, err := b.Read(ctx, continuous.Query{Aside: snapshot.Aside{Beside: s.DataDir}})
	if err != nil {
		return err
	}
	defer src.Close()
	job.Backup = b
	if _, err := job.Raise(ctx, src); err != nil {
		return err
	}
	b.WarnOfSnapshots(src)
	if err := s.warnOfSnapshotDir(ctx, src); err != nil {
		log.WithError(err).Warn("cannot check whether --snapshot-dir has a newer backup")
	}
	for _, warning := range src.Warnings {
		log.Warn(warning)
	}
	log = log.WithFields(logrus.Fields{"timeline": src.Timeline, "written": src.Time.Format(time.RFC3339)})
	return s.copyIn(ctx, job, src, "", log, "restored the continuous backup")
}

func (s *Service) copyIn(ctx context.Context, job *restore.Job, src snapshot.Source, file string, log *logrus.Entry, done string) error {
	revision, began := src.State().Revision, time.Now()
	if err := job.Identify(ctx, file); err != nil {
		return err
	}
	sink, _, err := job.Sink(src)
	if err != nil {
		return err
	}
	if _, err := snapshot.Copy(ctx, sink, src, nil); err != nil {
		return err
	}
	s.seed = job.Seed
	log.WithFields(logrus.Fields{"revision": revision, "raised": revision + job.Bump, "took": time.Since(began).Round(time.Millisecond).String()}).Info(done)
	return nil
}

// warnOfSnapshotDir looks for a snapshot that is newer than src, as when the continuous backup
// was off for a while. That is no reason to fail: a snapshot may be ahead by a few lease renewals.
func (s *Service) warnOfSnapshotDir(ctx context.Context, src *continuous.Source) error {
	if s.Dir == "" || s.Dir == s.Continuous {
		return nil
	}
	objects, err := within(ctx, sideTimeout, s.snapshotStore.Sizes)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	src.WarnOfSnapshots(objects, s.snapshotStore.String())
	return err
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

// RefuseEmpty keeps --restore-if-empty from serving an empty database that already existed.
func (s *Service) RefuseEmpty(ctx context.Context, server Server) error {
	if !s.RestoreIfEmpty || server.IsNode || server.Newest().Position() > 0 {
		return nil
	}
	found, err := s.Restore(ctx, driver.Config{Logger: s.Log}, true)
	if head, _ := server.Now().Log.Head(ctx); head > 0 { // another instance has written or restored meanwhile
		return nil
	}
	if found {
		return fmt.Errorf("--restore-if-empty: %s has a database without data, and the backup has data: stop all its servers, and run keelson restore", s.Location)
	}
	return err
}
