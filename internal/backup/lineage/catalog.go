package lineage

import (
	"cmp"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/backup/notice"
)

// Timeline is a part of a continuous backup that has data.
type Timeline struct {
	Number int64
	Series string // empty if damage hides it
	Newest time.Time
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

// newest returns the time of the newest backup of a series, or zero if it has none.
func (c Catalog) newest(series string) (at time.Time) {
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
		moved := (r.Began == Copied || r.Began == Clustered) && t.Series == r.Parent && !t.Newest.After(r.Since)
		if t.Series == r.Series || t.Series == "" || moved {
			return t, i == len(c.Timelines)-1
		}
	}
	return Timeline{}, false
}

func (c Catalog) isDrill(series string) bool {
	found := c.snapshots[series]
	return len(found) > 0 && c.Inventory.IsDrill(found[len(found)-1])
}

// outlasts reports whether a series was still in use after r began.
func (c Catalog) outlasts(series string, r Record) bool {
	later := func(o Record) bool { return o.Series == series && o.Served && o.Seq > r.Seq }
	return c.newest(series).After(r.Since) || r.Seq > 0 && slices.ContainsFunc(c.Records, later)
}

// holds reports whether the writer of r has had no other data since. A database's new URL is no new writer.
func (c Catalog) holds(r Record) bool {
	latest := c.last(func(o Record) bool {
		return r.Writer.Is(o.Writer) || o.Data == r.Data && !r.Writer.IsDirectory() && r.Writer.SameMachine(o.Writer)
	})
	return r.Seq == 0 || latest.Series == r.Series
}

// successor returns the record of the data that has taken the place of a series, if any has.
func (c Catalog) successor(series string) Record {
	held := slices.ContainsFunc(c.Records, func(r Record) bool { return r.Series == series && c.holds(r) })
	next := c.last(func(r Record) bool {
		if r.Series == series || r.Parent != series && r.Replaces != series {
			return false
		}
		clone := r.Began == Copied && !c.wroteAny(series, r.Writer.sameHardware) // its original may only be offline
		return !held || !clone && !c.isDrill(r.Series) && !c.outlasts(series, r)
	})
	if !next.Exists() && !held { // the record in between has expired, or was stored elsewhere
		next = c.Own(c.Of(series).Writer)
	}
	if next.Series == series || c.newest(series).After(next.Since) { // two writers look alike, as pods with one name do
		return Record{}
	}
	return next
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
		if !r.Exists() || !c.newest(series).IsZero() {
			return r, reset
		}
		reset = reset || r.Began == Reset
		before := c.last(func(o Record) bool { return o.Seq < r.Seq && o.Series != series && o.Writer.Is(r.Writer) })
		series = cmp.Or(r.Parent, r.Replaces, before.Series)
	}
	return Record{}, reset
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

// earlier returns the other series of r's lineage that its writer has had, and then its ancestors, the latest first.
func (c Catalog) earlier(r Record) (all []string) {
	add := func(series string) {
		if series != r.Series && !slices.Contains(all, series) {
			all = append(all, series)
		}
	}
	for _, o := range slices.Backward(c.Records) {
		if o.Writer.Is(r.Writer) && c.Of(o.Series).Lineage == c.Of(r.Series).Lineage {
			add(o.Series)
		}
	}
	if before := c.Of(r.Replaces); before.Exists() && before.Data == r.Data { // it has moved back
		add(before.Series)
	}
	for _, series := range c.Ancestry(r.Series) {
		add(series)
	}
	return all
}

// Snapshot returns the newest snapshot of r that is not after at, which may be zero. A time may lie before
// a restore. If there is a rival, the data has two histories, and only the operator can choose.
func (c Catalog) Snapshot(r Record, at time.Time) (newest, rival inventory.Snapshot) {
	for _, series := range append([]string{r.Series}, c.earlier(r)...) {
		newest, rival = inventory.Inventory{Snapshots: c.snapshots[series]}.Until(at).Newest()
		if newest.ID != "" || at.IsZero() {
			break
		}
	}
	return newest, rival
}

// LeastKept snapshots outlast a retention by age. If the clock runs ahead, all of them look old.
const LeastKept = 3

// Expired returns the snapshots from before a restore or a move that a retention by count or age does not keep.
// The last one of each series stays for a whole period. Another writer may only be offline, so its
// snapshots all stay that long, and its last one for good.
func (c Catalog) Expired(r Record, count int, age time.Duration, now time.Time) (expired []inventory.Snapshot) {
	var old []inventory.Snapshot
	for _, series := range c.earlier(r) {
		if c.successor(series).Exists() {
			old = append(old, slices.DeleteFunc(slices.Clone(c.Inventory.Snapshots), func(s inventory.Snapshot) bool { return s.ID != series })...)
		}
	}
	slices.SortStableFunc(old, func(a, b inventory.Snapshot) int { return b.Time.Compare(a.Time) })
	for i, s := range old {
		newer := len(c.snapshots[r.Series]) + i
		due := count > 0 && newer >= count || age > 0 && newer >= LeastKept && now.Sub(s.Time) > age
		last := !slices.ContainsFunc(old, func(o inventory.Snapshot) bool { return o.ID == s.ID && inventory.ByRevision(o, s) > 0 })
		over := now.Sub(c.successor(s.ID).Since) > cmp.Or(age, time.Duration(count)*r.Every)
		own := c.wroteAny(s.ID, r.Writer.Is)
		if due && (own && (over || !last) || over && !last) {
			expired = append(expired, s)
		}
	}
	return expired
}

// HasOthers reports whether some snapshots are known to be of another store than r and its past.
func (c Catalog) HasOthers(r Record) bool {
	past := c.earlier(r)
	for series := range c.snapshots {
		if series != r.Series && c.Of(series).Seq > 0 && (!slices.Contains(past, series) || !c.successor(series).Exists()) {
			return true
		}
	}
	return false
}
