package lineage

import (
	"maps"
	"slices"

	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/backup/notice"
)

// A restore at startup can miss writes that a backup has, because that backup is damaged, or is on a disk that comes back
// later. The notice of the restore records the revision that it has got, so any listing shows which backups are newer.
// A restore by the operator has no such notice: it gives up the later writes on purpose.

// NewestFirst returns the snapshots that a server may restore for r, the best first. After those of r's series come those
// that its data had before a restore or a move.
func (c Catalog) NewestFirst(r Record) (all []inventory.Snapshot) {
	var child Record
	for _, series := range c.Ancestry(r.Series) {
		found := inventory.Inventory{Snapshots: c.snapshots[series]}.Until(child.Since).Snapshots
		slices.Reverse(found)
		all = append(all, found...)
		child = c.Of(series)
	}
	return all
}

// StartupRestore returns the notice of the restore at startup that has turned data of the series parent into the data of r,
// whether or not it is acknowledged.
func (c Catalog) StartupRestore(r Record, parent string) (restore notice.Notice, child string, ok bool) {
	ancestry := c.Ancestry(r.Series)
	i := slices.Index(ancestry, parent)
	if i < 1 {
		return restore, "", false
	}
	for _, n := range c.allNotices(ancestry[i-1]) {
		atStartup := n.Kind == notice.OwnRestore || n.Kind == notice.ForeignRestore
		if atStartup && n.Series == parent && n.Base != 0 {
			return n, ancestry[i-1], true
		}
	}
	return restore, "", false
}

// leftBehind returns the restore at startup that has left a series behind on the way to the data of r, if any has. It has
// restored that series, or an earlier one from which that series had branched off.
func (c Catalog) leftBehind(r Record, series string) (notice.Notice, bool) {
	ancestry := c.Ancestry(r.Series)
	for _, common := range c.Ancestry(series) {
		if slices.Contains(ancestry, common) {
			restore, child, ok := c.StartupRestore(r, common)
			return restore, ok && (series == common || c.firstSeq(series) < c.firstSeq(child))
		}
	}
	return notice.Notice{}, false
}

func (rs Records) firstSeq(series string) int64 {
	if i := slices.IndexFunc(rs, func(r Record) bool { return r.Series == series }); i >= 0 {
		return rs[i].Seq
	}
	return 0
}

// Unrestored returns a notice for each earlier series whose newest snapshot has writes that a restore at startup has missed,
// unless the operator has acknowledged it. Its Backup is only the name of the file.
func (c Catalog) Unrestored(r Record) (all []notice.Notice) {
	var past []string
	for _, series := range slices.Sorted(maps.Keys(c.snapshots)) {
		newest := c.snapshots[series][len(c.snapshots[series])-1]
		restore, ok := c.leftBehind(r, series)
		if !ok || newest.Revision <= restore.Base {
			continue
		}
		if past == nil {
			past = c.past(r)
		}
		n := notice.Notice{
			Kind: notice.Unrestored, Series: series, Origin: c.Of(series).Origin(), Time: newest.Time, State: newest.Time,
			Backup: c.Inventory.File(newest), Revision: newest.Revision, Base: restore.Base,
		}
		n.Damaged = restore.Skipped == n.Backup
		accepted := slices.ContainsFunc(c.Records, func(o Record) bool { return slices.Contains(o.Acknowledged, n.Key()) })
		if slices.Contains(past, series) && !accepted { // a series in use is that of a drill's original
			all = append(all, n)
		}
	}
	return all
}

// Open returns all notices for the data of r that the operator has not acknowledged.
func (c Catalog) Open(r Record) []notice.Notice {
	return slices.Concat(c.Notices(r.Series), c.Unrestored(r), c.Neighbors(r.Series))
}

// Holds is the rule that overrides every retention: it reports whether a snapshot has writes that the data lacks, according
// to the open notices.
func Holds(open []notice.Notice, s inventory.Snapshot) bool {
	return slices.ContainsFunc(open, func(n notice.Notice) bool {
		lacked := s.Revision == n.Revision || n.Base != 0 && n.Base < s.Revision && s.Revision < n.Revision
		return n.Series == s.ID && (lacked || n.Kind == notice.Interim)
	})
}

// HoldsTimeline is Holds for a timeline of the continuous backup.
func HoldsTimeline(open []notice.Notice, number int64) bool {
	return slices.ContainsFunc(open, func(n notice.Notice) bool { return n.Timeline == number })
}
