package service

import "github.com/keelson-io/keelson/internal/storage/objstore"

// Stores returns the locations of the scheduled snapshots and of the continuous backup. Each is nil if that backup is off.
func (s *Service) Stores() (snapshots, log objstore.Store) { return s.snapshotStore, s.logStore }

// ClassifySeries reports whether the backups of a series are those of the served data, or those of another server's store.
// Both are false for this server's earlier data, and for a series of unknown origin.
func (s *Service) ClassifySeries(series string) (current, foreign bool) {
	c, own := s.keeper.Catalog()
	other := c.Of(series)
	related := !own.Exists() || other.Lineage == own.Lineage || other.Writer.Place == "" || other.Writer.Is(s.writer)
	return series == own.Series, !related
}

// RequestSnapshot makes a scheduled snapshot due now. The server must make such snapshots.
func (s *Service) RequestSnapshot() { s.scheduler.Request() }
