package service

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// watchDrills marks the snapshots that a restored copy of this data makes while this server runs, so
// that no restore selects them by itself. A copy that was there first may be this server's replacement.
// A failed round is repeated, and the scheduler reports a location that fails.
func (s *Service) watchDrills(ctx context.Context) {
	if s.Dir == "" {
		return
	}
	pause := time.Minute
	if objstore.IsS3(s.Dir) {
		pause *= 15
	}
	var first *inventory.Inventory
	for ok := true; ok; ok = jobs.Sleep(ctx, min(pause, time.Until(s.schedule.Next(time.Now())))) {
		id, idErr := s.server.Now().Log.Name(ctx)
		inv, err := s.listSnapshots(ctx)
		if err != nil || idErr != nil {
			continue
		}
		// A cluster's ID does not show its origin, unlike the name that a restore gave to its first node.
		own, _ := os.ReadFile(filepath.Join(s.Location.Directory(), layout.BackupID))
		if name := strings.TrimSpace(string(own)); s.server.IsNode && name != "" && inv.Alias(id) == id {
			_ = s.snapshotStore.Create(ctx, inventory.AliasMarker(id, name), []byte("keelson uses this file to notice restore drills.\n"))
		}
		first = cmp.Or(first, &inv)
		for _, found := range inv.Snapshots {
			earlier := func(o inventory.Snapshot) bool { return o.ID == found.ID && !first.HasDrill(o.ID) }
			if continuous.Descends(inv.Alias(found.ID), id) && !inv.IsDrill(found) && !slices.ContainsFunc(first.Snapshots, earlier) {
				_ = s.snapshotStore.Create(ctx, found.DrillMarker(), []byte("This snapshot is of a restore drill.\n"))
			}
		}
	}
}
