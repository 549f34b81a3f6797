// Package service runs the backups of a server: scheduled snapshots, the continuous backup and
// --restore-if-empty. It also has the rules that span both kinds, such as that no unencrypted backup
// joins an encrypted one. A server calls, in this order:
//
//	New, Restore                before it opens the data
//	RefuseEmpty, Attach, Start  once the data is loaded
//	Cancel, Finish              at the beginning and the end of its shutdown
//
// It also calls Tap, Ship and StopShipping for each generation of its log.
//
// # Limits
//
//   - On a shared database, uploads pause for up to 17 s if the uploading server is killed.
//   - Leases that are encrypted below a custom --etcd-prefix are not recognized, and cost many more uploads.
//   - An unmounted volume starts a new backup. A server that has not uploaded before warns, but raises no alert.
//   - A server that cannot reach the backup when a drill starts counts as dead. After a restart and a write it takes
//     the backup back from the stopped drill, unless that had it for a day, or has the same host name and data
//     directory.
//   - Servers that share their data miss a rollback if they pass the backup's revision and restart before it answers.
//   - A server notices a drill within a minute, or 15 minutes with only snapshots in S3, and when it stops. If it crashes
//     before that, it takes the drill for a stand-in.
//   - An empty server takes another one for stopped if that does not reach the backup location at the moment. So it does
//     with a server that has only snapshots, and is too old to keep a beacon.
//   - A share that is not in fstab or a mount unit looks like an empty directory while it is not mounted.
//   - Nodes rank their continuous backups without reading them, so a damaged one can outrank another node's.
//   - A cluster with a witness restores at startup only with --cluster-size.
package service

import (
	"cmp"
	"context"
	"crypto/rand"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/sirupsen/logrus"
	"golang.org/x/sync/singleflight"

	"github.com/keelson-io/keelson/internal/backup/agekey"
	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/backup/lineage"
	"github.com/keelson-io/keelson/internal/backup/protection"
	"github.com/keelson-io/keelson/internal/backup/restore"
	"github.com/keelson-io/keelson/internal/backup/scheduled"
	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/base/wallclock"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/internal/store"
)

// Options are the settings of the backups and of their server.
type Options struct {
	Config

	Host                     system.Host
	Name, DataDir, Datastore string          // as in the server's flags
	Location                 driver.Location // of the data
	Cluster                  driver.ClusterConfig
	MemoryBytes              int64            // 0: unlimited
	Now                      func() time.Time // the clock of the records; nil: the machine's
	Log                      *logrus.Entry
	Protection               *protection.Monitor // may be nil
}

// Server is a running server.
type Server struct {
	driver.Server
	Newest func() *store.Store // of the newest generation, even if that is not served
	IsNode bool
	Alone  func() bool // whether the node is its cluster's only member; nil unless IsNode

	LockSnapshots func(context.Context, time.Duration) (release func(), err error) // backup.Options.Lock; nil unless IsNode

	// AskEarlier returns the other nodes' results of Service.Earlier for a series. It is called only if IsNode.
	AskEarlier func(ctx context.Context, series string) []string
}

// Service runs the backups that are configured, which may be none.
type Service struct {
	Options
	keys   agekey.Keys
	guard  plainGuard
	server Server
	purges purgeCopies

	writer   lineage.Writer   // at the start
	restored restore.Result   // set by Restore
	silent   continuous.Claim // likewise; its server has not answered
	keeper   *lineage.Keeper  // nil without backups
	checked  chan struct{}    // closed once the keeper has looked at a location

	started            wallclock.Stamp
	crashed            bool // the last process on the data directory has not closed it
	ofSnapshots, ofLog comparison
	displacing         atomic.Pointer[continuous.Timeline] // the last one that had other data

	locating  singleflight.Group
	trying    singleflight.Group
	versioned sync.Map // the locations whose bucket keeps deleted objects
	damaged   sync.Map // whether the snapshot at a path is; for FindBackup

	snapshotStore objstore.Store // nil without scheduled snapshots
	schedule      scheduled.Schedule
	retention     scheduled.Retention
	scheduler     *scheduled.Backups
	scheduling    *task

	snapshotMetrics *prometheus.Registry

	logStore objstore.Store // nil without a continuous backup
	metrics  *continuous.Metrics
	session  string

	// These are of the newest generation, and belong to the goroutine that replaces it.
	tap      *continuous.Tap
	shipping *task
	flush    chan struct{} // closed to ship what is left
}

// New checks the settings. It accesses no backup.
func New(opt Options) (s *Service, err error) {
	s = &Service{Options: opt, session: rand.Text(), checked: make(chan struct{}), started: wallclock.Mark(time.Now())}
	s.Continuous = strings.TrimSpace(s.Continuous) // with a stray space, --restore-if-empty would find no backup
	if s.Now == nil {
		s.Now = time.Now
	}
	if s.keys, err = agekey.Load(s.EncryptTo, s.IdentityFile); err != nil {
		return nil, err
	}
	if err := cmp.Or(s.parseContinuous(), s.parseSnapshots(), s.parseMaxLag()); err != nil {
		return nil, err
	}
	s.purges = newPurgeCopies(s.keys)
	if len(s.stores()) > 0 {
		s.writer = s.here()
		s.crashed = !layout.Lacks(s.Location.Directory(), layout.Database+"-wal")
	}
	if !s.keys.Encrypts() {
		s.guard = plainGuard{snapshotDirFlag: {store: s.snapshotStore}, continuousFlag: {store: s.logStore}}
		maps.DeleteFunc(s.guard, func(_ string, l *location) bool { return l.store == nil })
	}
	return s, nil
}

// Attach prepares the backups of server, and registers their metrics.
func (s *Service) Attach(server Server, registry prometheus.Registerer) error {
	s.server = server
	if s.isWritten() {
		s.forgetRival()
	}
	if len(s.stores()) > 0 {
		s.prepareLineage(registry)
		s.prepareComparisons()
	}
	if s.logStore != nil {
		s.metrics = continuous.NewMetrics(registry)
		s.metrics.Limit = s.lagLimit()
	}
	if s.snapshotStore != nil {
		return s.prepareSnapshots(registry)
	}
	return nil
}

// NextSnapshot returns the first scheduled time after t. It needs a schedule.
func (s *Service) NextSnapshot(t time.Time) time.Time { return s.schedule.Next(t) }

// Start begins the scheduled snapshots, and records the origin of the data.
func (s *Service) Start(ctx context.Context) {
	s.scheduling = startTask(ctx, jobs.Backup, func(ctx context.Context) {
		var watching sync.WaitGroup
		defer watching.Wait()
		checked := sync.OnceFunc(func() { close(s.checked) })
		for _, in := range s.stores() {
			watching.Go(func() { jobs.Do(jobs.Lineage, func() { s.watchLineage(ctx, in, checked) }) })
			watching.Go(func() { jobs.Do(jobs.BackupWatch, func() { s.watchVersions(ctx, in) }) })
		}
		if s.snapshotStore != nil && s.Dir != "" { // otherwise the snapshots are lost with the data
			watching.Go(func() { jobs.Do(jobs.BackupWatch, func() { s.keepBeacon(ctx) }) })
		}
		if s.scheduler != nil {
			_ = s.scheduler.Run(ctx) // the result is always nil
		}
	})
}

// Cancel ends the scheduled snapshots, including one in flight.
func (s *Service) Cancel() { s.scheduling.stop() }

// Finish ships what is left, and waits for both kinds of backup for a limited time.
func (s *Service) Finish() {
	if s.shipping != nil {
		close(s.flush)
	}
	if s.keeper != nil {
		defer s.recordStop()
	}
	deadline := time.Now().Add(stopTimeout)
	if s.ContinuousMaxLag > 0 {
		deadline = deadline.Add(continuous.LastChance)
	}
	if !s.scheduling.wait(stopTimeout) {
		s.Log.WithField("after", stopTimeout.String()).Warn("a backup does not finish; the server stops without it")
	}
	s.shipping.wait(time.Until(deadline))
}
