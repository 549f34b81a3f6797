package datadir

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/base/hints"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/etcddir"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/space"
	"github.com/keelson-io/keelson/internal/storage/writebehind"
	"github.com/keelson-io/keelson/pkg/drivers/sqlite"
)

// alone is the data directory of a server without a cluster.
type alone struct {
	dir    string
	cfg    *driver.Config
	log    *logrus.Entry
	server driver.Server
	space  *space.Watch
	name   name
}

func newAlone(dir string, cfg *driver.Config, server driver.Server) *alone {
	if flags := cfg.Cluster.FlagsForNodes(); len(flags) > 0 {
		cfg.Logger.WithField("flags", strings.Join(flags, ",")).Info("these flags have no effect on a server without a cluster; --listen-peer-urls or --initial-cluster makes it a cluster node")
	}
	return &alone{dir: dir, cfg: cfg, log: cfg.Logger, server: server, space: space.New(dir, cfg.Logger), name: name{dir: dir, log: cfg.Logger}}
}

// Open implements driver.Backend.
func (a *alone) Open(ctx context.Context, _ driver.Log) (driver.Opened, error) {
	log, err := sqlite.Open(ctx, sqlite.Options{Dir: a.dir, Logger: a.log, Space: a.space})
	if errors.Is(err, sqlite.ErrLocked) {
		return driver.Opened{}, fmt.Errorf("%w: stop that process or choose another --data-dir", err)
	}
	if err != nil {
		return driver.Opened{}, a.adviseRepair(err)
	}
	id, err := log.ClusterID(ctx, a.cfg.NewClusterID())
	if err != nil {
		return driver.Opened{}, errors.Join(a.adviseRepair(err), log.Close())
	}
	if err := etcddir.Mark(a.dir); err != nil {
		a.log.WithError(err).Warn("an etcd started on this data directory by mistake may not notice that the data is keelson's")
	}
	journaled := writebehind.NewJournaled(log)
	if a.cfg.LazySync > 0 {
		if err := journaled.SyncLazily(ctx, a.cfg.LazySync); err != nil { // Load reports a log that has failed
			a.log.WithError(err).Warn("--lazy-sync is off until the next start: every write waits for the disk")
		}
	}
	return driver.Opened{Log: &aloneLog{Journaled: journaled, store: a}, ClusterID: id}, nil
}

// adviseRepair adds the repair command to damage, unless the driver has said what to run.
func (a *alone) adviseRepair(err error) error {
	if !errors.Is(err, eventlog.ErrCorrupt) || advice.HasHint(err) {
		return err
	}
	path := filepath.Join(a.dir, layout.Database)
	if emptied(path) {
		return fmt.Errorf("%w; %s", err, restoreAdvice)
	}
	return fmt.Errorf("%w; %s", err, hints.RepairAdvice(path))
}

// Run implements driver.Backend.
func (a *alone) Run(ctx context.Context) { a.space.Run(ctx, driver.Reclaim(a.server, a.log)) }

// Full implements driver.Backend.
func (a *alone) Full() bool { return a.space.Full() }

// MakeRoom implements driver.Backend.
func (a *alone) MakeRoom() bool { return a.space.GiveUp() }

// Metrics implements driver.Backend.
func (a *alone) Metrics() []prometheus.Collector {
	stats := func() sqlite.Stats { return a.server.Now().Log.(*aloneLog).Stats() }
	return append(sqlite.Metrics(stats), a.space.Metrics()...)
}

// Close implements driver.Backend.
func (*alone) Close() error { return nil }

// aloneLog is the log while it is open.
type aloneLog struct {
	*writebehind.Journaled
	driver.Sole
	store *alone
}

var _ driver.LazyLog = (*aloneLog)(nil)

// Load implements eventlog.Log.
func (l *aloneLog) Load(ctx context.Context, fn func(*eventlog.Record) error) (eventlog.Head, error) {
	head, err := l.Journaled.Load(ctx, fn)
	return head, l.store.adviseRepair(err)
}

// Reopens implements driver.Log. It allows this only if the disk was full, which may
// also make an fsync fail. After any other failed fsync, the data in memory cannot be
// trusted.
func (l *aloneLog) Reopens(cause error) bool {
	return errors.Is(l.Err(), eventlog.ErrFull) && !errors.Is(cause, eventlog.ErrCorrupt)
}

// Name implements driver.Log.
func (l *aloneLog) Name(ctx context.Context) (string, error) {
	head, err := l.Head(ctx)
	if err != nil {
		return "", err
	}
	return l.store.name.get(head == 0)
}
