package lineage

import (
	"cmp"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/backup/notice"
	"github.com/keelson-io/keelson/internal/eventlog/bump"
	"github.com/keelson-io/keelson/internal/history/pack"
)

// Baseline is the state in which a server has found its data. Backups are compared with it, since clients
// may write far beyond their revisions before a location answers. Its JSON form is stored.
type Baseline struct {
	Revision int64      `json:"revision"`
	Skipped  []pack.Gap `json:"skipped,omitempty"` // by a raise after a power cut or a failover
	Stopped  int64      `json:"stopped,omitempty"` // the revision at a clean stop, until the next start
	Pauses   []Pause    `json:"pauses,omitempty"`

	// Time is set if other servers back up the same data. A backup made since then may have any revision.
	Time time.Time `json:"-"`
}

// Pause is a time between two runs, in which a release that knows no baselines may have served and backed up the data.
type Pause struct {
	Began time.Time `json:"began"`
	From  int64     `json:"from"` // the revisions that the data has had meanwhile
	To    int64     `json:"to"`
}

// Resume returns a baseline that was stored at some time, for a start at a revision. If no stop is recorded and yet
// the data was closed cleanly, that was another release.
func (b Baseline) Resume(revision int64, stored time.Time, crashed bool) Baseline {
	if b.Stopped != 0 || !crashed {
		b.Pauses = append(slices.Clip(b.Pauses), Pause{Began: stored, From: cmp.Or(b.Stopped, b.Revision), To: revision})
	}
	b.Stopped = 0
	return b
}

// Before returns the last revision that the data has in common with a backup whose writes it lacks.
func (b Baseline) Before(lacked int64) int64 {
	if i := slices.IndexFunc(b.Skipped, func(g pack.Gap) bool { return g.Hides(lacked) }); i >= 0 {
		return b.Skipped[i].After
	}
	return min(b.Revision, lacked) // another server may have raised the revision before this one started
}

// Lacks reports whether the data lacks writes of a backup. current is the data's revision, read after the backup was listed.
func (b Baseline) Lacks(revision int64, made time.Time, current int64) bool {
	predates := b.Time.IsZero() || made.Add(time.Second).Before(b.Time) // made has whole seconds
	skipped := slices.ContainsFunc(b.Skipped, func(g pack.Gap) bool { return g.Hides(revision) })
	own := slices.ContainsFunc(b.Pauses, func(p Pause) bool {
		return p.From <= revision && revision <= p.To && made.Add(time.Second).After(p.Began)
	})
	overtaken := predates && revision > b.Revision && !own
	return revision > current || overtaken || skipped
}

// SnapshotsOfData returns the snapshots whose writes the data of r should have, sorted by revision.
func (c Catalog) SnapshotsOfData(r Record) []inventory.Snapshot {
	original := []string{r.Parent, c.Own(c.Of(r.Parent).Writer).Series} // a copy may be from before a restore
	return slices.DeleteFunc(slices.Clone(c.Inventory.Snapshots), func(s inventory.Snapshot) bool {
		inherited := r.Began == Copied && slices.Contains(original, s.ID) && !s.Time.After(r.Since)
		return s.ID != r.Series && !inherited
	})
}

// Lacking says what it means that the data of r lacks writes of a series of the same data. original says whether
// that series' data location still has data. On another machine, an old copy cannot be told from a clone.
func (c Catalog) Lacking(r Record, series string, original Presence) notice.Kind {
	own := series == r.Series || c.GrewFrom(r.Series, Timeline{Series: series})
	if own || original != Present && c.wroteAny(series, r.Writer.sameHardware) {
		return notice.Rollback
	}
	return notice.Behind
}

// ServedInstead reports whether r's server has served a series in the place of r's data, and that is not acknowledged.
func (c Catalog) ServedInstead(r Record, series string) bool {
	return c.wroteAny(series, func(w Writer) bool { return w.Place == r.Writer.Place && w.sameHardware(r.Writer) }) &&
		slices.ContainsFunc(c.Notices(r.Series), func(n notice.Notice) bool { return n.Kind == notice.Interim && n.Series == series })
}

// Reached returns the highest revision that a series is known to have had.
func (c Catalog) Reached(series string) int64 {
	newest, _ := inventory.Inventory{Snapshots: c.snapshots[series]}.Newest()
	reached := newest.Revision
	for _, earlier := range c.Ancestry(series) { // a cluster continues the revisions of the data on which it was founded
		reached = max(reached, c.Of(earlier).Revision)
	}
	return reached
}

// withNotice returns r with a notice of a later state, and whether that is news. The notice replaces those whose
// state it includes, or the data at revision base. again says that an earlier acknowledgment does not count.
func (c Catalog) withNotice(r Record, n notice.Notice, base int64, again bool) (_ Record, news bool) {
	includes := func(revision int64, o notice.Notice) bool { // a raise separates two rollbacks
		return o.Kind == n.Kind && revision >= o.Revision && !bump.IsRestore(o.Revision, revision)
	}
	all, open := c.allNotices(r.Series), c.Notices(r.Series)
	known := all
	if again {
		known = open
	}
	if slices.ContainsFunc(known, func(o notice.Notice) bool { return o.Kind == n.Kind && includes(o.Revision, n) }) {
		return r, false
	}
	for _, o := range open {
		if includes(n.Revision, o) || includes(base, o) {
			r.Acknowledged = append(slices.Clip(r.Acknowledged), o.Key())
		}
	}
	n.Time = n.State.Add(time.Duration(len(all)) * time.Millisecond) // gives a new key, on which all servers agree
	r.Notices = append(slices.Clip(r.Notices), n)
	return r, true
}
