package embed

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/keelson-io/keelson/internal/backup/protection"
	"github.com/keelson-io/keelson/internal/backup/service"
	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/base/startup"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/internal/storage/registry"
	"github.com/keelson-io/keelson/internal/store"
)

const defaultContinuousRetention = 7 * 24 * time.Hour

func (s *settings) resolveBackup() (err error) {
	s.protection = protection.NewMonitor(s.ownProtection(), s.Logger)
	s.backups, err = service.New(service.Options{
		Config: service.Config(s.Backup), Name: s.Name, DataDir: s.DataDir, Datastore: s.Datastore, Location: s.place,
		Cluster: s.NodeConfig(), MemoryBytes: s.MemoryBytes, Now: s.Now, Log: s.Logger, Protection: s.protection, Host: s.Host,
	})
	if err == nil {
		s.protection.Keeps = s.backups.Keeps()
	}
	return err
}

// restoreIfEmpty leaves the decision to a cluster node, which may have to join the others instead.
func (s *settings) restoreIfEmpty(ctx context.Context) error {
	if dir := s.place.Directory(); dir != "" && s.Backup.RestoreIfEmpty && registry.StartsAsNode(dir, &s.data) {
		s.data.Restore, s.data.FindBackup = s.backups.Restore, s.backups.FindBackup
		return nil
	}
	startup.Wait(ctx, "looking for data in "+s.place.String()+", and then in its backup location")
	return s.awaitBucket(ctx, func() error {
		_, err := s.backups.Restore(ctx, s.data, false)
		return err
	})
}

// awaitBucket repeats a step of --restore-if-empty while its bucket is unreachable, as at a first boot without the WAN.
func (s *settings) awaitBucket(ctx context.Context, step func() error) error {
	var limit jobs.Limiter
	for range reopenBackoff.Attempts(ctx) {
		err := step()
		if !objstore.IsUnreachable(err) {
			return err
		}
		s.data.ReportWait(ctx, fmt.Errorf("it has no data, and waits for its backup location: %w. "+
			"Only if this is a new installation, you can start it without --restore-if-empty", err))
		if limit.Allow("", time.Minute) {
			s.Logger.WithError(err).Warn("there is no data, and the backup location is unreachable; trying again")
		}
	}
	return ctx.Err()
}

// ship starts the continuous backup of g.
func (g *generation) ship() { g.backend.set.backups.Ship(g.store, g.data, sharedOf(g.data) != nil) }

func (b *backend) forBackups() service.Server {
	s := service.Server{Server: b, Newest: func() *store.Store { return b.newest().store }, IsNode: b.node != nil}
	if s.IsNode {
		s.Alone = func() bool { return len(b.node.Members()) == 1 }
		s.LockSnapshots = b.node.LockSnapshots
	}
	return s
}

// checkRehearsal keeps a restore drill away from production's database, cluster and backups.
func (s *settings) checkRehearsal() error {
	marker := filepath.Join(s.DataDir, layout.Rehearsal)
	alone := s.Datastore == DefaultDatastore && s.Cluster.InitialCluster == "" && len(s.NodeConfig().FlagsForNodes()) == 0
	if info, err := os.Stat(marker); err != nil || info.IsDir() || alone && s.Backup.Schedule+s.Backup.Continuous == "" {
		return nil //nolint:nilerr // opening the data reports an unreadable directory
	}
	return fmt.Errorf("%s is a rehearsal, and settings for a database, a cluster or backups would let it write to production: "+
		"start it with only --data-dir and --listen-client-urls. To use this data for real, delete %s", s.DataDir, marker)
}
