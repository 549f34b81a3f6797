package embed

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/pkg/backup"
	"github.com/keelson-io/keelson/pkg/datastore"
	"github.com/keelson-io/keelson/pkg/durable"
	"github.com/keelson-io/keelson/pkg/eventlog"
	"github.com/keelson-io/keelson/pkg/snapshot"
	"github.com/keelson-io/keelson/pkg/snapshot/etcdfile"
	"github.com/keelson-io/keelson/pkg/space"
)

// DefaultSnapshotRetention is how many backups are kept.
const DefaultSnapshotRetention = "7"

// BackupConfig says when backups are made by themselves, and where they are
// kept. In a cluster the leader makes them, of several instances on PostgreSQL
// the one that expires leases.
type BackupConfig struct {
	Schedule  string // --snapshot-schedule: as for cron; empty is never
	Dir       string // --snapshot-dir: a directory or s3://bucket/prefix; <data-dir>/snapshots if empty
	Retention string // --snapshot-retention: a number such as 7, or an age such as 30d

	// What follows is for s3:// only; credentials are AWS's variables and files.
	S3Endpoint  string // --snapshot-s3-endpoint: URL; AWS if empty
	S3Region    string // --snapshot-s3-region
	S3CAFile    string // --snapshot-s3-ca-file
	S3PathStyle bool   // --snapshot-s3-path-style
	S3SSE       string // --snapshot-s3-sse: AES256, aws:kms or aws:kms:KEY-ID

	Continuous             string        // --continuous-backup: a directory or s3://bucket/prefix; empty is off
	ContinuousInterval     time.Duration // --continuous-backup-interval
	ContinuousLazyInterval time.Duration // --continuous-backup-lazy-interval
	ContinuousRetention    time.Duration // --continuous-backup-retention
	RestoreIfEmpty         bool          // --restore-if-empty

	EncryptTo    string // --backup-encrypt-to: age public keys or files of them, separated by commas
	IdentityFile string // --backup-identity-file: age private keys
}

// backupSettings is a BackupConfig that was understood.
type backupSettings struct {
	schedule    backup.Schedule
	retention   backup.Retention
	destination encryptingPlace
	dir         string // of files that are being made
	insecure    bool   // the place is reached without TLS
}

func (s *settings) resolveBackup() error {
	if err := s.resolveContinuous(); err != nil {
		return err
	}
	defer func() { s.plainGuard = s.newPlainGuard() }() // once both locations are known
	c := s.Backup
	if c.Schedule == "" {
		if c.Dir != "" || c.Retention != DefaultSnapshotRetention || c.strayS3() {
			return errors.New("--snapshot-dir, --snapshot-retention and --snapshot-s3-… need --snapshot-schedule, such as @daily; " +
				"--snapshot-s3-… also applies to a --continuous-backup in S3")
		}
		return nil
	}
	var b backupSettings
	var err error
	if b.schedule, err = backup.ParseSchedule(c.Schedule); err != nil {
		return flagError("--snapshot-schedule", err)
	}
	if b.retention, err = backup.ParseRetention(c.Retention); err != nil {
		return flagError("--snapshot-retention", err)
	}
	b.dir = filepath.Join(s.DataDir, "snapshots")
	switch {
	case strings.HasPrefix(c.Dir, backup.S3Scheme):
		place, err := backup.NewS3(c.s3Options(c.Dir))
		if err != nil {
			return flagError("--snapshot-dir and --snapshot-s3-…", err)
		}
		b.destination.Place, b.destination.bucket, b.insecure = place, place, !place.Secure() && !s.backupKeys.Encrypts()
	case c.strayS3():
		return errors.New("--snapshot-s3-… need --snapshot-dir=s3://bucket/prefix")
	case strings.Contains(c.Dir, "://"):
		return fmt.Errorf("--snapshot-dir: use a directory or %sbucket/prefix", backup.S3Scheme)
	case c.Dir == "" && s.place.Directory() == "":
		return errors.New("--snapshot-schedule needs --snapshot-dir in kine mode (KEELSON_SNAPSHOT_DIR), and where the data is not in a directory: a directory that all instances share, or s3://bucket/prefix")
	default:
		if c.Dir != "" {
			if b.dir, err = filepath.Abs(c.Dir); err != nil {
				return fmt.Errorf("--snapshot-dir: %w", err)
			}
		}
		b.destination.Place, b.destination.bucket = backup.Directory(b.dir), objstore.Directory(b.dir)
	}
	b.destination.keys, b.destination.dir, b.destination.encrypted = s.backupKeys, b.dir, make(map[string]bool)
	if s.backupKeys.Encrypts() {
		b.dir = filepath.Join(s.DataDir, "snapshots")
	}
	s.backup = &b
	return nil
}

// flagError is an error of package backup with the flag that it is about.
func flagError(flag string, err error) error {
	return fmt.Errorf("%s: %s", flag, strings.TrimPrefix(err.Error(), backup.ErrUsage.Error()+": "))
}

// backups is the part of the server that makes backups; nil if there is none.
type backups struct {
	scheduler *backup.Backups
	stop      context.CancelFunc
	done      chan struct{}
}

// newBackups prepares what start starts.
func newBackups(b *backend, registry prometheus.Registerer) (*backups, error) {
	set := b.set.backup
	if set == nil {
		return nil, nil
	}
	if b.node == nil { // a cluster has to form first
		if _, err := b.backupID(context.Background()); b.set.place.Directory() != "" && err != nil { // a database may come later
			return nil, fmt.Errorf("name the backups: %w", err)
		}
	}
	if set.insecure {
		b.log.WithField("place", set.destination.String()).Warn("backups, with all data, are sent unencrypted: use an https:// URL for --snapshot-s3-endpoint")
	}
	if age := set.retention.Age; age > 0 && age < time.Hour {
		b.log.Warnf("--snapshot-retention keeps backups for only %s, because m means minutes: for months, write days, such as 180d", age)
	}
	origin := b.origin()
	origin.Restore = b.set.restoreCommand
	return &backups{
		done: make(chan struct{}),
		scheduler: backup.New(backup.Options{
			Schedule: set.schedule, Retention: set.retention, Place: set.destination, Dir: set.dir,
			ID:       b.backupID,
			Write:    b.writeSnapshot,
			Verify:   readSnapshot,
			Size:     func() int64 { return b.newest().store.Size().InUse },
			Mine:     b.isBackupLeader,
			Doubt:    b.retentionHold,
			Origin:   origin,
			FileName: set.destination.stored,
			Metrics:  backup.NewMetrics(registry),
			Log:      b.log,
		}),
	}, nil
}

// start begins.
func (b *backups) start(ctx context.Context) {
	if b == nil {
		return
	}
	ctx, end := context.WithCancel(ctx)
	b.stop = end
	go func() {
		defer close(b.done)
		_ = b.scheduler.Run(ctx) // has none
	}()
}

// cancel ends a backup that is in flight, too; wait waits for that.
func (b *backups) cancel() {
	if b != nil && b.stop != nil {
		b.stop()
	}
}

// wait returns false if the backup has not ended in time: no call of the file
// system can be ended, and one over a network may take forever.
func (b *backups) wait() bool {
	if b == nil || b.stop == nil {
		return true
	}
	select {
	case <-b.done:
		return true
	case <-time.After(backupStopTimeout):
		return false
	}
}

// backupStopTimeout is how long shutdown waits for a running backup.
const backupStopTimeout = 10 * time.Second

// isBackupLeader reports whether this is the server that takes the backups. The error says
// why no server can at the moment.
func (b *backend) isBackupLeader() (bool, error) {
	m := b.now.Load()
	if m.phase != datastore.Serving {
		return false, errors.New("the server is not serving the data now")
	}
	return m.generation.data.Leads()
}

// retentionHold returns a reason to keep older backups regardless of the retention, if any.
func (b *backend) retentionHold() string {
	for _, a := range b.newest().store.Alarms() {
		if a.Alarm == pb.AlarmType_CORRUPT {
			return "the alarm CORRUPT is raised: the data of the nodes differs, and you may need an older backup"
		}
	}
	return ""
}

// backupID returns what tells the backups of this data from others in the same
// place, which are not to be removed.
func (b *backend) backupID(ctx context.Context) (string, error) { return b.newest().data.Name(ctx) }

// writeSnapshot writes the data of now to a new file.
func (b *backend) writeSnapshot(ctx context.Context, path string) (c backup.Contents, err error) {
	if _, err := b.set.plainGuard.refusePlain(ctx, snapshotDirFlag); err != nil {
		return c, err
	}
	g, err := b.generation(ctx)
	if err != nil {
		return c, err
	}
	export, err := g.store.Export(ctx)
	if err != nil {
		return c, err
	}
	src := newRelay(ctx, export)
	defer func() { err = errors.Join(err, src.Close()) }()
	file, err := etcdfile.Create(path, etcdfile.Options{})
	if err != nil {
		return c, err
	}
	sink := &hashingSink{Sink: file, hash: snapshot.NewHasher(), dir: filepath.Dir(path)}
	done, err := snapshot.Copy(ctx, sink, src, nil)
	c = contents(src.State())
	c.Records, c.Hash = done.Records, sink.hash.Sum()
	return c, err
}

// contents returns what a state says of a snapshot. The caller counts the records.
func contents(s snapshot.State) backup.Contents {
	return backup.Contents{Revision: s.Revision, Compacted: s.Compacted, Leases: len(s.Leases)}
}

// readSnapshot reads all of a file, and compares its checksum.
func readSnapshot(ctx context.Context, path string) (c backup.Contents, err error) {
	file, err := etcdfile.Open(ctx, path, etcdfile.OpenOptions{})
	if err != nil {
		return c, err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	if !file.HasChecksum() {
		return c, fmt.Errorf("%w: the checksum at the end is missing", snapshot.ErrInvalid)
	}
	hash := snapshot.NewHasher()
	c = contents(file.State())
	err = file.Records(ctx, func(r *eventlog.Record) error {
		c.Records++
		hash.Add(r)
		return nil
	})
	c.Hash = hash.Sum()
	return c, err
}

// hashingSink hashes what is added to a file in dir. It fails when the disk is nearly full,
// whoever fills it. The file is then removed, so that the data gets the space.
type hashingSink struct {
	snapshot.Sink
	hash  *snapshot.Hasher
	dir   string
	added int // bytes since the last look at the disk
}

// diskCheckBytes is how much is written between two checks of the free disk space.
const diskCheckBytes = 1 << 20

// Add implements snapshot.Sink.
func (s *hashingSink) Add(ctx context.Context, r *eventlog.Record) error {
	s.hash.Add(r)
	if s.added += len(r.Key) + len(r.Value); s.added >= diskCheckBytes {
		s.added = 0
		if err := durable.CheckRoom(s.dir, 0, space.Spare(s.dir)/2); err != nil {
			return err
		}
	}
	return s.Sink.Add(ctx, r)
}
