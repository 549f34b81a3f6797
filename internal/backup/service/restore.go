package service

import (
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
	job := &restore.Job{To: s.Location, Config: cfg, Writer: s.writer, Locations: s.stores()}
	target, err := job.Target()
	if err == nil && !dryRun {
		err = target.Check(ctx)
	}
	if err == nil {
		err = s.awaitRestore(ctx, func(ctx context.Context) error {
			found, err := s.findBackup(ctx)
			if err != nil || dryRun {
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
		err = objstore.Fetch(ctx, path, S3Options(&s.Config), temporary, nil)
	} else {
		file, err = os.Open(path)
	}
	if sealed := file; err == nil && strings.HasSuffix(path, agekey.Suffix) {
		defer sealed.Close()
		size, _ := sealed.Seek(0, io.SeekEnd) // after a failure, so does Decrypt
		if _, err = temporary(size); err == nil {
			err = s.keys.Decrypt(paced.NewWriter(file), io.NewSectionReader(sealed, 0, size))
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
	from, done, err := s.open(ctx, f)
	if err != nil {
		return err
	}
	defer from.Close()
	job.Backup, job.Known, job.Notices = f.Log, f.Catalog, s.notices(f, from)
	_ = job.FindPurges(ctx, from, s.keys) // the server tries again, and reports a failure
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
	log.Info(done)
	if len(job.Notices) > 0 {
		log.Warn("the restored data may lack writes: check it, and run keelson status --acknowledge")
	}
	return nil
}

// notices returns what the restored server reports. A pod without a volume restores at every start,
// and has lost nothing if its predecessor stopped normally.
func (s *Service) notices(f *found, from restore.Source) []notice.Notice {
	n := notice.Notice{Kind: notice.OwnRestore, Series: from.Origin.Series, Origin: from.Origin.Origin(), Time: time.Now(), Backup: from.Address, State: from.Time}
	n.Base = from.State().Revision
	open := from.Notices(f.Catalog)
	state, isLog := from.Source.(*continuous.Source)
	switch relation := f.Relation(s.writer, from.Origin.Series); {
	case from.IsBlank():
		return nil
	case relation == lineage.OtherMachine, relation == lineage.OtherPlace:
		n.Kind = notice.ForeignRestore
	case isLog && len(state.Warnings) == 0 && f.claim.Stopped && s.writer.IsPod():
		return open
	}
	return append(slices.DeleteFunc(open, func(o notice.Notice) bool { return o.Kind == n.Kind }), n)
}

// open returns the chosen backup, and the message for its restore.
func (s *Service) open(ctx context.Context, f *found) (none restore.Source, done string, _ error) {
	if f.start.Decide() == lineage.StartOver {
		return restore.Blank(), "starting without data: the store was reset, and has had no backup since", nil
	}
	log := s.Log.WithField("origin", f.start.Origin())
	if f.Log != nil {
		log = log.WithField("backup", f.LogAt)
		log.Info("there is no data; reading the continuous backup")
		if err := f.Log.CheckMounted(ctx, s.Location.Directory()); err != nil {
			return none, "", err
		}
	}
	query := continuous.Query{Aside: snapshot.Aside{Beside: s.DataDir}}
	picked, err := f.Pick(ctx, restore.Request{Query: query, Store: f.start.Record, KeepLog: true})
	if errors.As(err, new(*restore.RivalError)) {
		err = fmt.Errorf("%w: pass the right one to keelson restore", err)
	}
	if err != nil {
		return none, "", err
	}
	state := picked.State
	if picked.File != "" {
		log := log.WithField("backup", picked.File)
		log.Info("there is no data; reading the newest snapshot")
		file, err := s.openSnapshot(ctx, picked.File)
		fallsBack := err != nil && state != nil && !objstore.IsUnreachable(err) // the caller waits for a bucket
		if state != nil && !fallsBack {
			_ = state.Close() // a temporary file
		}
		if err == nil {
			return restore.FromFile(file, picked.File, f.Catalog), "restored the snapshot", nil
		}
		if !fallsBack {
			return none, "", fmt.Errorf("%s: %w; to use another snapshot, pass it to keelson restore", picked.File, err)
		}
		// It may be ahead by only a few lease renewals, and its disk may have died with the data.
		log.WithError(err).Warn("the newest snapshot is unusable; restoring the continuous backup")
	}
	if s.snapshotStore != nil && s.Dir != s.Continuous {
		state.WarnOfSnapshots(f.Inventory, s.snapshotStore.String())
	}
	for _, warning := range state.Warnings {
		log.Warn(warning)
	}
	return restore.FromLog(state, f.LogAt, f.Catalog), "restored the continuous backup", nil
}

func (s *Service) snapshotPath(c lineage.Catalog, name inventory.Snapshot) string {
	return strings.TrimSuffix(s.snapshotStore.String(), "/") + "/" + c.Inventory.File(name)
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
		return fmt.Errorf("--restore-if-empty: %s has a database without data, and the backup has data: stop all its servers, and run keelson restore, or keelson reset to start over", s.Location)
	}
	return err
}
