package restore

import (
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/backup/inventory"
)

// BestSnapshot returns the newest snapshot with data that is not after at, which may be zero. Several
// stores may share a location, and each restore changes a store's ID, so it considers those that descend
// from or precede the IDs in own. Without own, all must be related. If it is not sure, the operator must choose.
func BestSnapshot(all []inventory.Snapshot, own []string, at time.Time) (best inventory.Snapshot, sure bool) {
	all = slices.DeleteFunc(slices.Clone(all), func(s inventory.Snapshot) bool { return s.Revision <= inventory.EmptyRevision })
	slices.SortFunc(all, inventory.ByRevision)
	family := slices.Clone(own)
	if len(own) == 0 && len(all) > 0 {
		family = []string{all[0].ID}
	}
	for i := 0; i < len(family); i++ {
		for _, s := range all {
			if !slices.Contains(family, s.ID) && (continuous.Descends(s.ID, family[i]) || continuous.Descends(family[i], s.ID)) {
				family = append(family, s.ID)
			}
		}
	}
	var latest time.Time
	for _, s := range all {
		switch related := slices.Contains(family, s.ID); {
		case !related && len(own) == 0:
			return inventory.Snapshot{}, false
		case related && (at.IsZero() || !s.Time.After(at)):
			if best = s; s.Time.After(latest) {
				latest = s.Time
			}
		}
	}
	return best, best.Time.Equal(latest) // else a later one has a lower revision, so the history has forked
}
