package lineage

import (
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// Inherits reports whether a purge that a series has had at some time applies to the data of r. It does if the two
// have a common past, and either one writer has had both, or r's data branched off after the purge. So a drill
// or a clone never purges its original, nor the other way around.
func (rs Records) Inherits(r Record, series string, at time.Time) bool {
	if r.Series == series {
		return true
	}
	theirs, sameWriter := rs.Ancestry(series), rs.wroteAny(series, r.Writer.Is)
	if slices.Contains(theirs, r.Series) {
		return sameWriter
	}
	branch := r
	if r.Parent == "" { // in a cluster, only the founder knows it
		branch = rs.Of(r.Series)
	}
	for _, ancestor := range rs.Ancestry(branch.Parent) {
		if slices.Contains(theirs, ancestor) {
			ofCopy := series != ancestor && rs.wroteAny(ancestor, branch.Writer.Is) // the original has stayed with its writer
			return sameWriter || !ofCopy && !at.After(branch.Since)
		}
		branch = rs.Of(ancestor)
	}
	return false
}

// MayContinue reports whether r's data is of unknown origin, and has taken the place of a series. It may be new,
// or from a snapshot of that series that was saved by hand.
func (r Record) MayContinue(series string) bool {
	return r.Replaces == series && r.Parent == "" && r.Began != Reset
}

// MayContinue extends Record.MayContinue to the Sources of a restored snapshot, for a purge from before the restore.
func (c Catalog) MayContinue(r Record, series string, purged time.Time) bool {
	orphan := r.Began == Restored && r.Parent == "" && purged.Before(r.Since)
	return r.MayContinue(series) || orphan && slices.Contains(c.Sources(r.Writer, r.Series), series)
}

// Sources returns the series that a snapshot of unknown origin probably comes from, if w restores it as the series
// restored: those that w has had, or on a new machine the only store in its locations.
func (c Catalog) Sources(w Writer, restored string) (all []string) {
	found := c.filter(func(r Record) bool { return r.Series != restored && w.Is(r.Writer) })
	if len(found) == 0 {
		found = c.viableStores().filter(func(r Record) bool { return r.Series != restored && !c.RanBesideOriginal(r) })
		if len(found) > 1 {
			return nil
		}
	}
	for _, r := range found {
		all = append(all, r.Series)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// Names returns the last listing of a location.
func (k *Keeper) Names(in objstore.Store) []string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.locations[in].names
}
