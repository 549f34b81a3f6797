package restore

import (
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/backup/inventory"
)

// BestSnapshot returns the newest snapshot with data that is not after at, which may be zero. all is sorted by
// revision. Several stores may share a location: own has the IDs that this one is known to have had, if any.
// If the result is not sure, the operator must choose.
func BestSnapshot(all []inventory.Snapshot, own []string, at time.Time) (best inventory.Snapshot, sure bool) {
	found := inventory.Inventory{Snapshots: all}.Until(at)
	found.Snapshots = slices.DeleteFunc(found.Snapshots, func(s inventory.Snapshot) bool {
		related := func(id string) bool {
			return id == s.ID || continuous.Descends(s.ID, id) || continuous.Descends(id, s.ID)
		}
		return s.Revision <= inventory.EmptyRevision || len(own) > 0 && !slices.ContainsFunc(own, related)
	})
	best, rival := found.Successor()
	forked := slices.ContainsFunc(found.Snapshots, func(s inventory.Snapshot) bool { return s.Time.After(best.Time) })
	return best, !forked && (rival.ID == "" || len(own) > 0)
}
