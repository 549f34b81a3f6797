package embed

import (
	"context"
	"path/filepath"
	"slices"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/backup/protection"
	"github.com/keelson-io/keelson/internal/backup/scheduled"
	"github.com/keelson-io/keelson/internal/backup/service"
	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/internal/storage/layout"
)

func (c *Config) ownProtection() (own protection.Own) {
	for setting, has := range map[protection.Setting]bool{
		protection.Snapshots:           c.Backup.Schedule != "",
		protection.SnapshotDir:         c.Backup.Dir != "",
		protection.SnapshotRetention:   c.Backup.Retention != service.DefaultRetention,
		protection.Continuous:          c.Backup.Continuous != "",
		protection.ContinuousRetention: c.Backup.ContinuousRetention != defaultContinuousRetention,
		protection.Encryption:          c.Backup.EncryptTo != "",
		protection.History:             c.HistoryRetention != 0,
		protection.Restore:             c.Backup.RestoreIfEmpty,
	} {
		if has {
			own.Has = append(own.Has, setting)
		} else if slices.Contains(c.Waived, string(setting)) || setting == protection.History && c.DiscardHistory {
			own.Waived = append(own.Waived, setting)
		}
	}
	slices.Sort(own.Has)
	return own
}

// guardedSettings returns those whose loss would end or delete a single server's backups or history.
func (c *Config) guardedSettings() []protection.Setting {
	guarded := slices.DeleteFunc(c.ownProtection().Has, func(s protection.Setting) bool {
		// The default may keep more than these retentions, and the record has its own rule for encryption.
		return s == protection.SnapshotRetention || s == protection.ContinuousRetention || s == protection.Encryption
	})
	own, _ := scheduled.ParseRetention(c.Backup.Retention) // resolve has checked both
	usual, _ := scheduled.ParseRetention(service.DefaultRetention)
	if own.Count == 0 || own.Count > usual.Count { // 0 is an age, or all
		guarded = append(guarded, protection.SnapshotRetention)
	}
	if c.Backup.ContinuousRetention > defaultContinuousRetention {
		guarded = append(guarded, protection.ContinuousRetention)
	}
	return guarded
}

// protectionRecord returns nil if the datastore has no place for one.
func (s *Server) protectionRecord() protection.Record {
	if s.backend.node != nil {
		return protection.OfPeers(filepath.Join(s.set.DataDir, layout.PeerProtection), s.reporter.PeerProtection)
	}
	if dir := s.set.place.Directory(); dir != "" {
		return protection.OfSelf(filepath.Join(dir, layout.Retentions), s.set.guardedSettings())
	}
	blobs := s.set.place.History()
	if s.reporter.Roster == nil || blobs == nil {
		return nil
	}
	return protection.InDatabase(blobs, s.reporter.Self.RetentionKey(), func() (now struct {
		id            string
		others, leads bool
	}) {
		now.id, now.others = s.reporter.Roster().Self()
		now.leads, _ = s.backend.newest().data.Leads()
		return now
	})
}

// forgetStoppedServers ends the retentions of a shared database's servers that do not run. A cluster knows its members.
func (s *Server) forgetStoppedServers(ctx context.Context) {
	blobs := s.set.place.History()
	if s.reporter.Roster == nil || blobs == nil || len(s.set.protection.Others()) == 0 {
		return
	}
	running, err := s.reporter.Running(ctx)
	if err == nil {
		err = protection.Forget(ctx, blobs, running)
	}
	if err == nil {
		_, err = s.set.protection.Refresh()
	}
	if err != nil {
		s.set.Logger.WithError(err).Warn("the retentions of stopped servers still apply: run keelson status --acknowledge again")
	}
}

func (s *Server) reportProtection() *health.Protection {
	m := s.set.protection
	return &health.Protection{Has: m.Has, Lacks: m.Lacking(), Keeps: m.Keeps, Others: m.Others()}
}

// lockoutRisk is empty unless someone prepares to turn authentication on.
func (s *Server) lockoutRisk() string {
	users := s.backend.newest().store.Auth()
	if _, hasRoot := users.User(auth.Root); !hasRoot || users.Enabled() {
		return ""
	}
	if s.set.ignoresCommonNames() {
		return "clients would need a password, because their certificates name no users: set --client-cert-auth"
	}
	return s.api.LockoutRisk()
}

// describeProtection adds the facts that no metric has.
func (s *Server) describeProtection(n *health.Node) {
	n.Protection, n.Hostname = s.reportProtection(), s.set.Host.Name()
	s.describeSpace(n)
	n.ExpiringClient, n.RefusedClient = s.expiringClient(), s.refusedClient()
	n.LockedOut = s.api.LocksOutAPIServer()
	n.LockoutRisk = s.lockoutRisk()
	n.Purge = s.backend.newest().purger.Describe()
	n.Origin = s.set.backups.Origin()
	n.CrashLoop = s.crashLoop()
	n.Settings = s.settingWarnings()
	n.LostSocket = s.readiness.lost()
	if s.set.pinger != nil {
		n.HeartbeatError = s.set.pinger.Failure()
	}
	if h := s.backend.history; h != nil && h.Active() {
		stats := h.Stats()
		n.Archive = &health.Archive{
			RetentionSeconds: s.ownRetention().Seconds(), InForceSeconds: h.Retention().Seconds(), Oldest: stats.Oldest, Bytes: stats.Bytes,
			Full: stats.Full, DiskLow: stats.DiskLow, Gap: stats.Gap,
		}
	}
	if n.Backup != nil {
		n.Backup.Location, n.Backup.BesideData = s.set.backups.SnapshotLocation()
		n.Backup.RetentionSeconds = s.set.backups.SnapshotLifetime().Seconds()
		n.Backup.Versioned = s.set.backups.KeepsDeleted(n.Backup.Location)
	}
	if n.Continuous != nil {
		n.Continuous.IntervalSeconds = s.set.Backup.ContinuousInterval.Seconds()
		n.Continuous.Location, n.Continuous.BesideData = s.set.backups.ContinuousLocation()
		n.Continuous.RetentionSeconds = continuous.Lifetime(s.set.Backup.ContinuousRetention).Seconds()
		n.Continuous.Versioned = s.set.backups.KeepsDeleted(n.Continuous.Location)
	}
}
