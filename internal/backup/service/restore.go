package service

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/backup/restore"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/pkg/snapshot"
	"github.com/keelson-io/keelson/pkg/snapshot/datalog"
)

// Restore is --restore-if-empty: it restores the continuous backup if the datastore has no data.
func (s *Service) Restore(ctx context.Context, cfg driver.Config) error {
	if !s.RestoreIfEmpty {
		return nil
	}
	job := &restore.Job{To: s.Location, Config: cfg}
	target, err := job.Target()
	if err == nil {
		err = target.Check(ctx)
	}
	if errors.Is(err, datalog.ErrExists) || errors.Is(err, datalog.ErrInUse) {
		return nil // RefuseEmpty looks again
	}
	if err == nil {
		err = s.awaitRestore(ctx, func(ctx context.Context) error { return s.restore(ctx, job) })
	}
	if err != nil && errors.Is(ctx.Err(), context.Canceled) { // the error would blame the backup or its storage
		return fmt.Errorf("--restore-if-empty was interrupted: %w", ctx.Err())
	}
	if err != nil && !errors.Is(err, datalog.ErrExists) { // else another instance was faster
		return fmt.Errorf("--restore-if-empty: %w", err)
	}
	return nil
}

func (s *Service) restore(ctx context.Context, job *restore.Job) (err error) {
	log, began := s.Log.WithField("backup", s.logStore.String()), time.Now()
	log.Info("there is no data; reading the continuous backup")
	b, err := s.backupWithData(ctx)
	if b == nil && err == nil {
		log.Warn("starting without data: the location has no backup, and its subdirectories are not searched")
	}
	if b == nil {
		return err
	}
	if err := b.CheckMounted(ctx, s.Location.Directory()); err != nil {
		return err
	}
	src, err := b.Read(ctx, continuous.Query{Aside: snapshot.Aside{Beside: s.DataDir}})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, src.Close()) }()
	job.Backup = b
	if _, err := job.Raise(ctx, src); err != nil {
		return err
	}
	if err := job.Identify(ctx, ""); err != nil {
		return err
	}
	sink, _, err := job.Sink(src)
	if err != nil {
		return err
	}
	b.WarnOfSnapshots(src)
	if err := s.warnOfSnapshotDir(ctx, src); err != nil {
		log.WithError(err).Warn("cannot check whether --snapshot-dir has a newer backup")
	}
	for _, warning := range src.Warnings {
		log.Warn(warning)
	}
	revision := src.State().Revision
	if _, err := snapshot.Copy(ctx, sink, src, nil); err != nil {
		return err
	}
	s.seed = job.Seed
	log.WithFields(logrus.Fields{
		"timeline": src.Timeline, "revision": revision, "raised": revision + job.Bump, "written": src.Time.Format(time.RFC3339),
		"took": time.Since(began).Round(time.Millisecond).String(),
	}).Info("restored the continuous backup")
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

// refuseUsed fails if the location has the remains of a backup, or scheduled snapshots with data.
// Those are not restored automatically, since they may be much older than the lost data.
func (s *Service) refuseUsed(ctx context.Context) error {
	sizes, err := s.logStore.Sizes(ctx)
	if inventory.Parse(maps.Keys(sizes)).HasData() {
		return fmt.Errorf("%s has scheduled snapshots, but no continuous backup with data: restore one with keelson snapshot restore", s.logStore)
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
	err := s.awaitRestore(ctx, func(ctx context.Context) error {
		found, err := s.backupWithData(ctx)
		if found != nil {
			err = fmt.Errorf("%s has a database without data, and the backup has data: stop all its servers, and run keelson snapshot restore with --force", s.Location)
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("--restore-if-empty: %w", err)
	}
	return nil
}
