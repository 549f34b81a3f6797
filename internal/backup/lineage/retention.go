package lineage

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/backup/inventory"
)

// LeastKept snapshots outlast a retention by age. If the clock runs ahead, all of them look old.
const LeastKept = 3

// Expired returns the snapshots from before a restore or a move that a retention by count or age does not keep.
//
//	made by          the last of a series    the others
//	this writer      after a grace period    as the retention says
//	another writer   never                   after a grace period
//
// The grace period is as long as the retention. Another writer may be the original of a clone, and only offline.
func (c Catalog) Expired(r Record, count int, age time.Duration, now time.Time) (expired []inventory.Snapshot) {
	past, open := c.past(r), c.Open(r)
	old := slices.DeleteFunc(slices.Clone(c.Inventory.Snapshots), func(s inventory.Snapshot) bool { return !slices.Contains(past, s.ID) })
	last := make(map[string]inventory.Snapshot)
	for _, s := range old {
		last[s.ID] = s
	}
	slices.SortStableFunc(old, func(a, b inventory.Snapshot) int { return b.Time.Compare(a.Time) })
	for i, s := range old {
		newer := len(c.snapshots[r.Series]) + i
		tooMany := count > 0 && newer >= count
		tooOld := age > 0 && newer >= LeastKept && now.Sub(s.Time) > age
		grace := now.Sub(c.successor(s.ID).Since) <= cmp.Or(age, time.Duration(count)*r.Every)
		spared := grace || s == last[s.ID]
		if c.wroteAny(s.ID, r.Writer.Is) {
			spared = grace && s == last[s.ID]
		}
		if (tooMany || tooOld) && !spared && !Holds(open, s) {
			expired = append(expired, s)
		}
	}
	return expired
}

// Leftovers returns the series with snapshots that only the operator can remove, the oldest first: those that
// other writers have made of r's data, and those of other data that r's writer has had.
func (c Catalog) Leftovers(r Record) []string {
	past := c.past(r)
	all := slices.SortedFunc(maps.Keys(c.snapshots), func(a, b string) int { return c.Newest(a).Compare(c.Newest(b)) })
	return slices.DeleteFunc(all, func(series string) bool {
		return series == r.Series || slices.Contains(past, series) == c.wroteAny(series, r.Writer.Is)
	})
}

// keptRecords is how many of a store's records stay in any case, and how many of its series keep theirs. They name the origins of recent timelines.
const keptRecords = 8

// obsolete returns the records of own's writer and of its past that nothing needs.
func (c Catalog) obsolete(own Record) Records {
	if len(c.Unrestored(own)) > 0 { // the records link the data to those snapshots
		return nil
	}
	past := c.past(own)
	all := c.filter(func(r Record) bool { return own.Writer.Is(r.Writer) || slices.Contains(past, r.Series) })
	recent := append([]string{own.Series}, past[:min(len(past), keptRecords-1)]...) // a cluster has several records for each
	return all[:max(len(all)-keptRecords, 0)].filter(func(r Record) bool {
		outdated := all.last(func(o Record) bool { return o.Series == r.Series && o.Writer.Is(r.Writer) }).Seq > r.Seq
		onlyLink := c.Of(r.Parent).Exists() && !c.wroteAny(r.Parent, r.Writer.Is) // the parent would pass for a site again
		return outdated || !onlyLink && !slices.Contains(recent, r.Series) && len(c.snapshots[r.Series])+len(c.snapshots[r.Parent]) == 0
	})
}

// Retired returns the series that go when a site is retired: its own, and the earlier ones of its writers.
// Those of other machines stay if they have backups, since the site may be a clone or a drill.
func (c Catalog) Retired(site Record) []string {
	all, past := []string{site.Series}, c.past(site)
	for _, r := range c.Records {
		own := c.wroteAny(site.Series, r.Writer.Is) && c.successor(r.Series).Exists()
		if own || slices.Contains(past, r.Series) && c.Newest(r.Series).IsZero() {
			all = append(all, r.Series)
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}
