package lineage

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/backup/notice"
)

// Timeline is a part of a continuous backup that has data.
type Timeline struct {
	Number   int64
	Series   string // empty if damage hides it
	Newest   time.Time
	Revision int64 // the newest; 0 if unknown
}

// Catalog has the backups of some locations, with their origins. Its methods do no I/O.
type Catalog struct {
	Records
	Inventory inventory.Inventory
	Timelines []Timeline // the oldest first

	// Presumed has the series without a record that an earlier release would take for this server's.
	Presumed []string

	snapshots map[string][]inventory.Snapshot
}

// NewCatalog adds a record without a writer for each series that has backups and no record.
func NewCatalog(records Records, inv inventory.Inventory, timelines []Timeline) Catalog {
	c := Catalog{Inventory: inv, Timelines: timelines, snapshots: inv.WithData()}
	since := make(map[string]time.Time)
	for _, t := range timelines {
		since[t.Series] = t.Newest
	}
	for series, found := range c.snapshots {
		since[series] = found[0].Time
	}
	var derived Records
	for series := range since {
		if records.Of(series).Exists() {
			continue
		}
		r := Record{Series: series, Data: series, Lineage: series, Began: Created, Since: since[series], Served: true}
		for parent := range since {
			if name := inv.Alias(series); parent != series && (name == parent || Descends(name, parent)) {
				r.Began, r.Parent = Restored, parent
			}
		}
		derived = append(derived, r)
	}
	c.Records = Merge(derived, records)
	return c
}

// Snapshots returns the snapshots of a series that have data, sorted by revision.
func (c Catalog) Snapshots(series string) []inventory.Snapshot { return c.snapshots[series] }

// Newest returns the time of the newest backup of a series, or zero if it has none.
func (c Catalog) Newest(series string) (at time.Time) {
	for _, s := range c.snapshots[series] {
		if s.Time.After(at) {
			at = s.Time
		}
	}
	for _, t := range c.Timelines {
		if t.Series == series && t.Newest.After(at) {
			at = t.Newest
		}
	}
	return at
}

// TimelineOf returns the newest timeline with the data of r, which is zero if there is none, and whether
// that is the last one. Data that has moved shows its new series only with its next write.
func (c Catalog) TimelineOf(r Record) (_ Timeline, last bool) {
	for i, t := range slices.Backward(c.Timelines) {
		if t.Series == r.Series || t.Series == "" || r.movedFrom(t) {
			return t, i == len(c.Timelines)-1
		}
	}
	return Timeline{}, false
}

func (r Record) movedFrom(t Timeline) bool {
	return (r.Began == Copied || r.Began == Clustered) && t.Series == r.Parent && !t.Newest.After(r.Since)
}

// GrewFrom reports whether a series is the cluster into which the timeline's server has grown, in its own data directory.
func (c Catalog) GrewFrom(series string, t Timeline) bool {
	return slices.ContainsFunc(c.Records, func(r Record) bool {
		founded := r.Series == series && r.Began == Clustered && r.movedFrom(t)
		return founded && c.wroteAny(t.Series, r.Writer.Is)
	})
}

func (c Catalog) isDrill(series string) bool {
	found := c.snapshots[series]
	return len(found) > 0 && c.Inventory.IsDrill(found[len(found)-1])
}

// isBehind reports whether a copy has found later writes of its original on another machine.
func (c Catalog) isBehind(copied, original string) bool {
	return slices.ContainsFunc(c.allNotices(copied), func(n notice.Notice) bool { return n.Kind == notice.Behind && n.Series == original })
}

// usedAfter reports whether a series has got a backup or a record after r began.
func (c Catalog) usedAfter(series string, r Record) bool {
	if series == "" { // as has a damaged timeline
		return false
	}
	latest := c.last(func(o Record) bool { return o.Series == series })
	return c.Newest(series).After(r.Since) || r.Seq > 0 && latest.Seq > r.Seq
}

// successor returns the record of the data that has taken the place of a series, if any has. That data came from
// the series or replaced it, and the series has not been used since. Whether the machine is the same does not matter.
func (c Catalog) successor(series string) Record {
	for r := range c.successors(series) {
		return r
	}
	return Record{}
}

// successors yields each record that qualifies as the successor, the oldest first. A backup can be restored more than once.
func (c Catalog) successors(series string) iter.Seq[Record] {
	return func(yield func(Record) bool) {
		writers := c.filter(func(r Record) bool { return r.Series == series })
		for _, r := range c.Records {
			follows := r.Parent == series || r.Replaces == series || writers.Own(r.Writer).Exists()
			succeeds := follows && r.Series != series && !c.isDrill(r.Series) && !c.usedAfter(series, r) && !c.isBehind(r.Series, series)
			if succeeds && !yield(r) {
				return
			}
		}
	}
}

// viableStores is Stores without the dead ends, whose records would otherwise make a location look shared forever.
func (c Catalog) viableStores() Records { return slices.DeleteFunc(c.Stores(), c.isDeadEnd) }

// isDeadEnd reports whether a store has no backup, and its source has continued in other data, which has been backed up since.
// The source's backups are then outdated. A reset is no dead end, since it has discarded that data on purpose.
func (c Catalog) isDeadEnd(store Record) bool {
	source, reset := c.Resolve(store.Series)
	if !source.Exists() || source.Series == store.Series || reset {
		return false
	}
	line := []string{source.Series}
	for i := 0; i < len(line); i++ {
		for r := range c.successors(line[i]) {
			if !slices.Contains(line, r.Series) {
				line = append(line, r.Series)
			}
		}
	}
	return slices.ContainsFunc(line[1:], func(series string) bool { return c.Newest(series).After(store.Since) })
}

// RanBesideOriginal reports whether r is of a restored copy whose original has continued.
func (c Catalog) RanBesideOriginal(r Record) bool {
	return c.isDrill(r.Series) || r.Began == Restored && c.usedAfter(r.Parent, r)
}

// Stores returns one record for each series that nothing has succeeded.
func (c Catalog) Stores() (all Records) {
	seen := make(map[string]bool)
	for _, r := range c.Records {
		if !seen[r.Series] && !c.successor(r.Series).Exists() {
			all = append(all, c.Of(r.Series))
		}
		seen[r.Series] = true
	}
	return all
}

// Resolve returns the record of a series if it has backups, or else that of the nearest earlier data that has.
// reset says that a reset lies in between.
func (c Catalog) Resolve(series string) (_ Record, reset bool) {
	for range c.Records { // data that has come back makes a cycle
		r := c.Of(series)
		if !r.Exists() || !c.Newest(series).IsZero() {
			return r, reset
		}
		reset = reset || r.Began == Reset
		before := c.last(func(o Record) bool { return o.Series != series && o.Seq < r.Seq && o.Writer.Is(r.Writer) })
		series = cmp.Or(r.Parent, r.Replaces, before.Series)
	}
	return Record{}, reset
}

// Continuations returns a series, and those of its restored or moved data that have no backups yet.
func (c Catalog) Continuations(series string) []string {
	all := []string{series}
	for _, store := range c.Stores() {
		if source, _ := c.Resolve(store.Series); source.Series == series && store.Series != series {
			all = append(all, store.Series)
		}
	}
	return all
}

// Neighbors returns a notice for each other store that has snapshots beside those of a series.
func (c Catalog) Neighbors(series string) (all []notice.Notice) {
	known := c.acknowledged(series)
	for _, r := range c.Stores() {
		n := notice.Notice{Kind: notice.Shared, Series: r.Series, Origin: r.Origin()}
		if r.Series != series && r.Seq > 0 && len(c.snapshots[r.Series]) > 0 && !slices.Contains(known, n.Key()) {
			all = append(all, n)
		}
	}
	return all
}

// earlier returns r's series, the others of its lineage that its writer has had, and those that their data has come from
// or replaced. The latest is first.
func (c Catalog) earlier(r Record) []string {
	all, lineage := []string{r.Series}, c.Of(r.Series).Lineage
	add := func(series string) {
		if !slices.Contains(all, series) {
			all = append(all, series)
		}
	}
	for _, o := range slices.Backward(c.Records) {
		if o.Writer.Is(r.Writer) && c.Of(o.Series).Lineage == lineage {
			add(o.Series)
		}
	}
	for _, o := range slices.Backward(c.Records) {
		if !slices.Contains(all, o.Series) {
			continue
		}
		if c.Of(o.Replaces).Lineage == lineage {
			add(o.Replaces)
		}
		for _, series := range c.Ancestry(o.Series) {
			add(series)
		}
	}
	return all
}

// past returns the earlier series that are no longer in use.
func (c Catalog) past(r Record) []string {
	return slices.DeleteFunc(c.earlier(r)[1:], func(series string) bool { return !c.successor(series).Exists() })
}

// Snapshot returns the newest snapshot of r that is not after at, which may be zero. A time may lie before
// a restore. If there is a rival, the data has two histories, and only the operator can choose.
func (c Catalog) Snapshot(r Record, at time.Time) (newest, rival inventory.Snapshot) {
	for _, series := range c.earlier(r) {
		newest, rival = inventory.Inventory{Snapshots: c.snapshots[series]}.Until(at).Newest()
		if newest.ID != "" || at.IsZero() {
			break
		}
	}
	return newest, rival
}

// HasOthers reports whether some snapshots are known to be of another store than r and its past.
func (c Catalog) HasOthers(r Record) bool {
	past := c.past(r)
	for series := range c.snapshots {
		if series != r.Series && c.Of(series).Seq > 0 && !slices.Contains(past, series) {
			return true
		}
	}
	return false
}
