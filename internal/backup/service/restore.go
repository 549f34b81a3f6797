package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/backup/agekey"
	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/backup/lineage"
	"github.com/keelson-io/keelson/internal/backup/notice"
	"github.com/keelson-io/keelson/internal/backup/restore"
	"github.com/keelson-io/keelson/internal/base/paced"
	"github.com/keelson-io/keelson/internal/base/startup"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/datalog"
	"github.com/keelson-io/keelson/internal/snapshot/etcdfile"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// Restore is --restore-if-empty: it restores a backup if the datastore has no data. It implements
// driver.Config.Restore, and always writes the data of a single server, from which a cluster can grow.
func (s *Service) Restore(ctx context.Context, cfg driver.Config, dryRun bool) (found bool, err error) {
	if !s.RestoreIfEmpty {
		return false, nil
	}
	cfg.Cluster.InitialCluster = ""
	job := &restore.Job{To: s.Location, Config: cfg, Writer: s.writer, Locations: s.stores()}
	target, err := job.Target()
	if err == nil && !dryRun {
		err = target.Check(ctx)
	}
	if err == nil {
		err = s.awaitRestore(ctx, func(ctx context.Context) error {
			if dryRun {
				_, err := s.findBackup(ctx)
				return err
			}
			found, err := s.findAbandoned(ctx)
			if errors.Is(err, ErrInUse) { // that may be another instance, which has just restored this database
				return cmp.Or(target.Check(ctx), err)
			}
			if err != nil {
				return err
			}
			return s.restore(ctx, job, found)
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

func (s *Service) openSnapshot(ctx context.Context, path string) (_ snapshot.Source, err error) {
	var file *os.File
	temporary := func(size int64) (_ io.Writer, err error) {
		file, err = snapshot.Aside{Beside: s.DataDir}.File(size)
		return paced.NewWriter(file), err
	}
	if objstore.IsS3(path) {
		err = objstore.Fetch(ctx, path, S3Options(s.Host, &s.Config), temporary, nil)
	} else {
		file, err = os.Open(path)
	}
	if sealed := file; err == nil && strings.HasSuffix(path, agekey.Suffix) {
		defer sealed.Close()
		size, _ := sealed.Seek(0, io.SeekEnd) // after a failure, so does Decrypt
		if _, err = temporary(size); err == nil {
			err = classifyDecryption(s.keys.Decrypt(paced.NewWriter(file), io.NewSectionReader(sealed, 0, size)))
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

func (s *Service) restore(ctx context.Context, job *restore.Job, f *found) error {
	began := time.Now()
	startup.Wait(ctx, "restoring the backup in "+s.stores()[0].String())
	brief := ctx
	ctx = objstore.Patient(ctx, func(message string) { // a new attempt would download everything again
		s.Log.Warn(message)
		job.Config.ReportWait(ctx, errors.New("it has no data, and waits for its backup location: "+message))
	})
	chosen, err := s.open(ctx, f)
	if err != nil {
		return err
	}
	from := chosen.Source
	defer from.Close()
	job.Backup, job.Known, job.Notices = f.Log, f.Catalog, s.notices(f, chosen)
	if err := job.FindPurges(brief, from, s.keys); objstore.IsUnreachable(err) {
		return err
	} else if err != nil {
		s.Log.WithError(err).Warn("cannot read the purges beside the backups; the server looks again, and applies those that it finds")
	}
	err = job.Run(ctx, from, func(src snapshot.Source, sink *datalog.Sink) error {
		_, err := snapshot.Copy(ctx, sink, src, nil)
		return err
	})
	if err != nil {
		return err
	}
	s.restored = job.Result
	log := s.Log.WithFields(logrus.Fields{"revision": from.State().Revision, "raised": job.Result.Revision, "took": time.Since(began).Round(time.Millisecond).String()})
	if !from.IsBlank() {
		log = log.WithFields(logrus.Fields{"backup": from.Address, "origin": from.Origin.Origin(), "written": from.Time.Format(time.RFC3339)})
	}
	if state, isLog := from.Source.(*continuous.Source); isLog {
		log = log.WithField("timeline", state.Timeline)
	}
	log.Info(chosen.message)
	if len(job.Notices) > 0 {
		log.Warn("the restored data may lack writes: check it, and run keelson status --acknowledge")
	}
	return nil
}

// notices returns what the restored server reports. A pod without a volume restores at every start,
// and has lost nothing if its predecessor stopped normally.
func (s *Service) notices(f *found, from choice) []notice.Notice {
	if from.IsBlank() {
		return nil
	}
	n := notice.Notice{Kind: notice.OwnRestore, Series: from.Origin.Series, Origin: from.Origin.Origin(), Time: time.Now(), Backup: from.Address, State: from.Time}
	n.Base, n.Skipped = from.State().Revision, f.Inventory.File(from.skipped)
	open := append(from.Notices(f.Catalog), f.missedTimelines(from)...)
	state, isLog := from.Source.Source.(*continuous.Source)
	complete := isLog && len(state.Warnings) == 0 && f.claim.Stopped && n.Skipped == ""
	switch relation := f.Relation(s.writer, from.Origin.Series); {
	case relation == lineage.OtherMachine, relation == lineage.OtherPlace:
		n.Kind = notice.ForeignRestore
	case complete && s.writer.IsPod():
		return open
	}
	return append(slices.DeleteFunc(open, func(o notice.Notice) bool { return o.Kind == n.Kind }), n)
}

// missedTimelines returns a notice for each timeline whose last writes cannot be restored, and may be later than from.
func (f *found) missedTimelines(from choice) (all []notice.Notice) {
	state, isLog := from.Source.Source.(*continuous.Source)
	for i, t := range f.Timelines {
		withoutCopy := isLog && t.Number > state.Timeline && t.Revision > state.State().Revision
		if withoutCopy || from.damagedLog && i == len(f.Timelines)-1 { // damage can hide where a timeline ends
			all = append(all, notice.Notice{
				Kind: notice.Unrestored, Series: t.Series, Origin: f.Of(t.Series).Origin(), Backup: f.LogAt, Timeline: t.Number,
				State: t.Newest, Revision: t.Revision, Base: from.State().Revision, Damaged: true,
				Time: t.Newest.Add(time.Duration(t.Number) * time.Millisecond), // gives each timeline its own key
			})
		}
	}
	return all
}

func (s *Service) snapshotPath(c lineage.Catalog, name inventory.Snapshot) string {
	return strings.TrimSuffix(s.snapshotStore.String(), "/") + "/" + c.Inventory.File(name)
}

// RefuseEmpty keeps --restore-if-empty from serving an empty database that already existed.
func (s *Service) RefuseEmpty(ctx context.Context, server Server) error {
	if !s.RestoreIfEmpty || server.IsNode || server.Newest().Position() > 0 {
		return nil
	}
	found, err := s.Restore(ctx, driver.Config{Host: s.Host, Logger: s.Log}, true)
	if head, _ := server.Now().Log.Head(ctx); head > 0 { // another instance has written or restored meanwhile
		return nil
	}
	if found {
		return fmt.Errorf("--restore-if-empty: %s has a database without data, and the backup has data: stop all its servers, and run keelson restore, or keelson reset to start over", s.Location)
	}
	return err
}
