package embed

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/backup/agekey"
	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/internal/storage/sqlitefile"
	"github.com/keelson-io/keelson/pkg/backup"
	"github.com/keelson-io/keelson/pkg/eventlog"
	"github.com/keelson-io/keelson/pkg/snapshot"
	"github.com/keelson-io/keelson/pkg/snapshot/datalog"
)

// The defaults of the continuous backup.
const (
	DefaultContinuousInterval     = time.Second
	DefaultContinuousLazyInterval = time.Minute
	DefaultContinuousRetention    = 7 * 24 * time.Hour
)

type continuousSettings struct {
	bucket  objstore.Bucket // nil without a continuous backup
	metrics *continuous.Metrics
	seed    continuous.Seed // written before the server starts
}

func (c *BackupConfig) s3Options(url string) backup.S3Options {
	return backup.S3Options{URL: url, Endpoint: c.S3Endpoint, Region: c.S3Region, CAFile: c.S3CAFile, PathStyle: c.S3PathStyle, SSE: c.S3SSE}
}

// strayS3 reports whether S3 settings exist although the continuous backup does not use them.
func (c *BackupConfig) strayS3() bool {
	return c.s3Options("") != backup.S3Options{} && !strings.HasPrefix(c.Continuous, backup.S3Scheme)
}

func (s *settings) resolveContinuous() (err error) {
	c := &s.Backup
	c.Continuous = strings.TrimSpace(c.Continuous) // with a stray space, --restore-if-empty would find no backup
	if s.backupKeys, err = agekey.Load(c.EncryptTo, c.IdentityFile); err != nil {
		return err
	}
	members, _ := s.Cluster.Members() // validateData has checked them
	switch {
	case c.EncryptTo != "" && c.Continuous == "" && c.Schedule == "":
		return errors.New("--backup-encrypt-to needs --continuous-backup or --snapshot-schedule")
	case c.RestoreIfEmpty && c.Continuous == "":
		return errors.New("--restore-if-empty needs --continuous-backup")
	case c.Continuous == "":
		return nil
	case slices.Contains([]string{"true", "false", "on", "off", "yes", "no", "none"}, strings.ToLower(c.Continuous)):
		return fmt.Errorf("--continuous-backup=%s: name a directory or an s3:// URL, or remove the flag; for a directory of that name, write ./%[1]s", c.Continuous)
	case c.ContinuousInterval < 10*time.Millisecond || c.ContinuousLazyInterval < 0:
		return errors.New("--continuous-backup-interval must be at least 10ms, and --continuous-backup-lazy-interval positive")
	case c.ContinuousRetention < time.Hour:
		return fmt.Errorf("--continuous-backup-retention %s is too short: use at least 1h", c.ContinuousRetention)
	case c.RestoreIfEmpty && (len(members) > 1 || s.Cluster.DiscoverySRV != "" || len(s.Cluster.Join) > 0 || s.Cluster.InitialClusterState == ClusterStateExisting):
		return errors.New("--restore-if-empty is not for the nodes of a cluster, since an empty node must get its data from the others: remove the flag")
	case c.RestoreIfEmpty && s.backupKeys.Encrypts() && !s.backupKeys.CanDecrypt():
		return errors.New("--restore-if-empty needs --backup-identity-file with a private key for --backup-encrypt-to")
	}
	bucket, err := objstore.Open(c.Continuous, c.s3Options(""))
	if err != nil {
		return flagError("--continuous-backup", err)
	}
	s.continuous.bucket, s.continuous.metrics = bucket, continuous.NewMetrics()
	return nil
}

// restoreIfEmpty restores the continuous backup if the datastore has no data.
func (s *settings) restoreIfEmpty(ctx context.Context) error {
	if !s.Backup.RestoreIfEmpty {
		return nil
	}
	target, err := s.place.Target(&s.data, false)
	if err == nil {
		err = target.Check(ctx)
	}
	if errors.Is(err, datalog.ErrExists) || errors.Is(err, datalog.ErrInUse) {
		return nil // refuseEmpty looks again
	}
	if err == nil {
		err = s.awaitRestore(ctx, s.restore)
	}
	if err != nil && errors.Is(ctx.Err(), context.Canceled) { // the error would blame the backup or its storage
		return fmt.Errorf("--restore-if-empty was interrupted: %w", ctx.Err())
	}
	if err != nil && !errors.Is(err, datalog.ErrExists) { // else another instance was faster
		return fmt.Errorf("--restore-if-empty: %w", err)
	}
	return nil
}

func (s *settings) restore(ctx context.Context) (err error) {
	log, began := s.Logger.WithField("backup", s.continuous.bucket.String()), time.Now()
	log.Info("there is no data; reading the continuous backup")
	b, err := s.backupWithData(ctx)
	if b == nil && err == nil {
		log.Warn("starting without data: the location has no backup, and its subdirectories are not searched")
	}
	if b == nil {
		return err
	}
	if err := b.CheckMounted(ctx, s.place.Directory()); err != nil {
		return err
	}
	src, err := b.Read(ctx, continuous.Query{Aside: snapshot.Aside{Beside: s.DataDir}})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, src.Close()) }()
	raised, err := b.RaisedRevision(ctx, 0, false)
	if err != nil {
		return err
	}
	cfg := s.data
	if cfg.ImportName, err = b.RestoredName(ctx); err != nil {
		return err
	}
	target, err := s.place.Target(&cfg, false)
	if err != nil {
		return err
	}
	target = src.Seeding(target, cfg.ImportName, &s.continuous.seed)
	b.WarnOfSnapshots(src)
	if err := s.warnOfSnapshotDir(ctx, src); err != nil {
		log.WithError(err).Warn("cannot check whether --snapshot-dir has a newer backup")
	}
	for _, warning := range src.Warnings {
		log.Warn(warning)
	}
	revision := src.State().Revision
	if _, err := snapshot.Copy(ctx, datalog.NewSink(target, datalog.Options{BumpRevision: raised - revision}), src, nil); err != nil {
		return err
	}
	log.WithFields(logrus.Fields{
		"timeline": src.Timeline, "revision": revision, "raised": raised, "written": src.Time.Format(time.RFC3339),
		"took": time.Since(began).Round(time.Millisecond).String(),
	}).Info("restored the continuous backup")
	return nil
}

// warnOfSnapshotDir looks for a snapshot that is newer than src, as when the continuous backup
// was off for a while. That is no reason to fail: a snapshot may be ahead by a few lease renewals.
func (s *settings) warnOfSnapshotDir(ctx context.Context, src *continuous.Source) error {
	dir := s.Backup.Dir
	if dir == "" || dir == s.Backup.Continuous {
		return nil
	}
	bucket, err := objstore.Open(dir, s.Backup.s3Options(""))
	if err != nil {
		return err
	}
	objects, err := within(ctx, sideTimeout, bucket.Sizes)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	src.WarnOfSnapshots(objects, bucket.String())
	return err
}

// backupWithData returns nil if the location can be read and nothing was ever backed up to it.
func (s *settings) backupWithData(ctx context.Context) (*continuous.Backup, error) {
	b, err := continuous.Open(ctx, s.continuous.bucket, s.backupKeys)
	switch {
	case errors.Is(err, continuous.ErrNoBackup):
		return nil, s.refuseUsed(ctx)
	case errors.Is(err, os.ErrNotExist):
		return nil, fmt.Errorf("%w: mount the volume that has the backup, or create the directory if this is the first start", err)
	case err != nil:
		return nil, err
	}
	timelines, err := b.Timelines(ctx)
	for _, t := range timelines {
		if !t.Empty() {
			return b, err
		}
	}
	if err != nil {
		return nil, err
	}
	return nil, s.refuseUsed(ctx)
}

// refuseUsed fails if the location has the remains of a backup, or scheduled snapshots with data.
// Those are not restored automatically, since they may be much older than the lost data.
func (s *settings) refuseUsed(ctx context.Context) error {
	sizes, err := s.continuous.bucket.Sizes(ctx)
	for name := range sizes {
		if _, revision, _, ok := backup.ParseName(strings.TrimSuffix(name, agekey.Suffix)); ok && revision > 1 {
			return fmt.Errorf("%s has scheduled snapshots, but no continuous backup with data: restore one with keelson snapshot restore", s.continuous.bucket)
		}
	}
	if err := continuous.CheckUnused(sizes); err != nil {
		return fmt.Errorf("%s: %w", s.continuous.bucket, err)
	}
	if err != nil {
		return err
	}
	return continuous.ConfirmEmpty(ctx, s.continuous.bucket)
}

// refuseEmpty keeps --restore-if-empty from serving an empty database that already existed.
func (b *backend) refuseEmpty(ctx context.Context) error {
	if !b.set.Backup.RestoreIfEmpty || b.node != nil || b.newest().store.Position() > 0 {
		return nil
	}
	err := b.set.awaitRestore(ctx, func(ctx context.Context) error {
		found, err := b.set.backupWithData(ctx)
		if found != nil {
			err = fmt.Errorf("%s has a database without data, and the backup has data: stop all its servers, and run keelson snapshot restore with --force", b.set.place)
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("--restore-if-empty: %w", err)
	}
	return nil
}

// shipping is the continuous backup of a generation. Its methods do nothing on nil.
type shipping struct {
	tap          *continuous.Tap
	cancel       context.CancelFunc // nil before start
	finish, done chan struct{}
}

// tapBytes is the memory for batches that are not shipped yet.
const tapBytes = 16 << 20

// tapped prepares the shipping of a new generation, and returns the log for its store.
func (b *backend) tapped(log eventlog.Log) eventlog.Log {
	set := b.set
	if set.continuous.bucket == nil {
		return log
	}
	limit := int64(tapBytes)
	if set.MemoryBytes > 0 {
		limit = min(limit, set.MemoryBytes/32)
	}
	b.shipping = &shipping{tap: continuous.NewTap(log, int(limit)), finish: make(chan struct{}), done: make(chan struct{})}
	return b.shipping.tap
}

func (s *shipping) start(g *generation) {
	if s == nil {
		return
	}
	b, set := g.backend, g.backend.set
	opt := continuous.Options{
		Bucket: set.continuous.bucket, Keys: set.backupKeys, Metrics: set.continuous.metrics, Log: b.log,
		Interval: set.Backup.ContinuousInterval, LazyInterval: set.Backup.ContinuousLazyInterval, Retention: set.Backup.ContinuousRetention,
		Store: g.store, Tap: s.tap, Name: g.data.Name, Leads: g.data.Leads, Shared: b.node != nil || sharedOf(g.data) != nil,
		Aside: snapshot.Aside{Beside: set.place.Directory()}, DataDir: set.place.Directory(), Now: set.Now, Seed: set.continuous.seed,
		RefusePlain: func(ctx context.Context) (bool, error) { return set.plainGuard.refusePlain(ctx, continuousFlag) },
	}
	if opt.Now == nil {
		opt.Now = time.Now
	}
	if b.node != nil {
		name, err := os.ReadFile(filepath.Join(set.place.Directory(), sqlitefile.BackupIDName))
		opt.NodeName = string(name)
		if err != nil && !errors.Is(err, os.ErrNotExist) { // only restored nodes have one
			opt.Name = func(context.Context) (string, error) { return "", fmt.Errorf("%w: fix that, and restart", err) }
		}
	}
	host, _ := os.Hostname()
	opt.Server = set.Name + " on " + cmp.Or(host, "an unknown host")
	if set.Backup.IdentityFile != "" && set.backupKeys.Encrypts() && !set.backupKeys.CanDecrypt() {
		b.log.Warn("--backup-identity-file has no private key for --backup-encrypt-to, so it cannot restore what is shipped now")
	}
	var checking sync.WaitGroup
	switch bucket := opt.Bucket.(type) {
	case *backup.S3:
		if !bucket.Secure() && !set.backupKeys.Encrypts() {
			b.log.Warn("the continuous backup, with all data, is sent unencrypted: use an https:// URL for --snapshot-s3-endpoint")
		}
	case objstore.Directory:
		checking.Go(func() { // the share may hang
			if rel, err := filepath.Rel(realPath(set.DataDir), realPath(string(bucket))); err == nil && filepath.IsLocal(rel) {
				b.log.Warn("the continuous backup is inside the data directory, and would be lost with it")
			}
		})
	}
	var ctx context.Context
	ctx, s.cancel = context.WithCancel(context.Background())
	go func() {
		defer close(s.done)
		defer checking.Wait()
		complete := continuous.NewShipper(opt).Run(ctx, s.finish)
		select {
		case <-s.finish:
			if !complete {
				b.log.Error("the server stops, and the continuous backup lacks its newest changes")
			}
		default:
		}
	}()
}

// flush ships what is left, for a limited time.
func (s *shipping) flush() {
	if s != nil && s.cancel != nil {
		close(s.finish)
		s.await(backupStopTimeout)
	}
}

// stop does not wait long, since a call to a network file system cannot be canceled.
func (s *shipping) stop() {
	if s != nil && s.cancel != nil {
		s.cancel()
		s.await(2 * time.Second)
	}
}

func (s *shipping) await(limit time.Duration) {
	select {
	case <-s.done:
	case <-time.After(limit):
	}
}

// realPath resolves the symbolic links in the part of path that exists.
func realPath(path string) string {
	if resolved, err := filepath.EvalSymlinks(path); err == nil {
		return resolved
	}
	if parent := filepath.Dir(path); parent != path {
		return filepath.Join(realPath(parent), filepath.Base(path))
	}
	return path
}
