package service

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/backup/protection"
	"github.com/keelson-io/keelson/internal/backup/scheduled"
	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/etcdfile"
	"github.com/keelson-io/keelson/internal/snapshot/mvcc"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/internal/storage/space"
	"github.com/keelson-io/keelson/internal/storage/space/headroom"
)

func (s *Service) prepareSnapshots(registry prometheus.Registerer) error {
	if !s.server.IsNode { // a cluster has to form first
		if _, err := s.server.Now().Log.Name(context.Background()); s.Location.Directory() != "" && err != nil { // a database may come later
			return fmt.Errorf("name the backups: %w", err)
		}
	}
	work := filepath.Join(s.DataDir, layout.Snapshots)
	place := encryptingPlace{Place: s.snapshotStore, keys: s.keys, dir: work, encrypted: make(map[string]bool)}
	if !objstore.IsS3(s.Dir) { // a directory takes files by renaming them
		place.dir = s.snapshotStore.String()
	}
	if !s.keys.Encrypts() {
		work = place.dir
	}
	s.snapshotMetrics = prometheus.NewRegistry()
	s.scheduler = scheduled.New(scheduled.Options{
		Schedule: s.schedule, Retention: s.retention, Place: comparedPlace{place, &s.ofSnapshots}, Dir: work,
		ID:       s.series,
		Write:    s.writeSnapshot,
		Verify:   readSnapshot,
		Size:     func() int64 { return s.server.Newest().LiveBytes() },
		Mine:     s.isBackupLeader,
		OwnCopy:  s.needsOwnCopy,
		Lock:     s.server.LockSnapshots,
		Doubt:    s.retentionHold,
		Others:   s.otherRetentions,
		Origin:   s.origin(),
		FileName: place.stored,
		Metrics:  scheduled.NewMetrics(s.snapshotMetrics),
		Log:      s.Log.WithField("origin", s.writer.String()),

		Held:          s.holdsSnapshot,
		ExpireEarlier: s.expireEarlier,
		OnNodeDisk:    func() bool { return !objstore.IsS3(s.Dir) && headroom.OnNodeDisk(place.dir, s.Location.Directory()) },
	})
	return registry.Register(s.snapshotMetrics)
}

// series returns the ID in the names of the snapshots.
func (s *Service) series(ctx context.Context) (string, error) {
	data, err := s.server.Now().Log.Name(ctx)
	if err != nil {
		return "", err
	}
	return s.keeper.Series(ctx, s.snapshotStore, data), nil
}

// origin lets the backups notice that the server has started with new data after a loss.
func (s *Service) origin() *scheduled.Origin {
	server := s.Location.String()
	switch {
	case s.Dir == "": // the backups are in the data directory
		server = ""
	case s.Location.Directory() != "": // the instances of a database come and go, so their names do not count
		server = s.Name + "\x00" + server
	}
	return &scheduled.Origin{
		Server: server,
		Oldest: func(ctx context.Context) (int64, time.Time, error) {
			st, err := s.server.Serving(ctx)
			if err == nil {
				err = st.Fence(ctx) // a node that joins is empty until it has caught up
			}
			if err != nil {
				return 0, time.Time{}, err
			}
			return st.Oldest(ctx)
		},
		Revision: func() int64 {
			current, _ := s.server.Newest().Revision()
			return current
		},
		Restore:  s.restoreCommand,
		Newer:    s.newerBackup,
		Describe: s.describeOrigin,
	}
}

// isBackupLeader reports whether this is the server that takes the backups. The error says
// why no server can at the moment.
func (s *Service) isBackupLeader() (bool, error) {
	now := s.server.Now()
	if now.Phase != driver.Serving {
		return false, errors.New("the server is not serving the data now")
	}
	if s.isDrill() {
		return false, nil
	}
	return now.Log.Leads()
}

// needsOwnCopy implements backup.Options.OwnCopy. Any server may be the one that restores, and only its own snapshots
// make its earlier ones expire.
func (s *Service) needsOwnCopy() bool {
	if objstore.IsS3(s.Dir) || s.isDrill() {
		return false
	}
	c, own := s.keeper.Catalog()
	return s.RestoreIfEmpty || c.HasEarlierSnapshots(own)
}

func (s *Service) isDrill() bool { return s.metrics != nil && s.metrics.Drill.Load() }

// retentionHold returns a reason to keep older backups regardless of the retention, if any.
func (s *Service) retentionHold() string {
	if s.Protection.MayLack(protection.SnapshotRetention) {
		return "this server may lack the --snapshot-retention that they were made with"
	}
	for _, a := range s.server.Newest().Alarms() {
		if a.Alarm == pb.AlarmType_CORRUPT {
			return "the alarm CORRUPT is raised: the data of the nodes differs, and you may need an older backup"
		}
	}
	return ""
}

// writeSnapshot writes the current keys to a new file. Under a noisy controller, their old versions would be far larger.
func (s *Service) writeSnapshot(ctx context.Context, path string) (c scheduled.Contents, err error) {
	if _, err := s.refusePlain(ctx, snapshotDirFlag); err != nil {
		return c, err
	}
	if err := s.checkPeers(ctx); err != nil {
		return c, err
	}
	_ = s.check(ctx, s.snapshotStore) // watchLineage reports a failure, and a snapshot is better than none
	st, err := s.server.Serving(ctx)
	if err != nil {
		return c, err
	}
	export, _, err := st.ExportLive(ctx)
	if err != nil {
		return c, err
	}
	src := newRelay(ctx, export)
	defer func() { err = errors.Join(err, src.Close()) }()
	file, err := etcdfile.Create(path, etcdfile.Options{})
	if err != nil {
		return c, err
	}
	sink := &hashingSink{Sink: file, hash: mvcc.NewHasher(), dir: filepath.Dir(path)}
	done, err := snapshot.Copy(ctx, sink, src, nil)
	c = contents(src.State())
	c.Records, c.Hash = done.Records, sink.hash.Sum()
	return c, err
}

// contents returns what a state says of a snapshot. The caller counts the records.
func contents(s mvcc.State) scheduled.Contents {
	return scheduled.Contents{Revision: s.Revision, Compacted: s.Compacted, Leases: len(s.Leases)}
}

var errNoChecksum = fmt.Errorf("%w: the checksum at the end is missing", snapshot.ErrInvalid)

// readSnapshot reads all of a file, and compares its checksum.
func readSnapshot(ctx context.Context, path string) (c scheduled.Contents, err error) {
	file, err := etcdfile.Open(ctx, path, etcdfile.OpenOptions{})
	if err != nil {
		return c, err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	if !file.HasChecksum() {
		return c, errNoChecksum
	}
	hash := mvcc.NewHasher()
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
	hash  *mvcc.Hasher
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
