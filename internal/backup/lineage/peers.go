package lineage

import (
	"context"
	"slices"
)

// Only the node that restores a cluster's data records where it comes from. If each node has its own backup location, the
// others take the restored data for another store, whose retention does not cover their earlier snapshots. So they ask.

// Earlier returns the series that the data of r has had before.
func (c Catalog) Earlier(r Record) []string { return c.earlier(r)[1:] }

// HasSwitched reports whether r's writer had data of another lineage before, as far as the records know.
func (c Catalog) HasSwitched(r Record) bool {
	before := c.Of(r.Replaces)
	return before.Exists() && before.Lineage != c.Of(r.Series).Lineage
}

// link returns r in the lineage of the data that it has replaced, if the other nodes' results of Earlier show that it continues that.
func (c Catalog) link(r Record, earlier []string) (_ Record, changed bool) {
	lineage := c.Of(r.Replaces).Lineage
	continues := slices.ContainsFunc(earlier, func(series string) bool { return c.Of(series).Lineage == lineage })
	if !c.HasSwitched(r) || !continues || r.Lineage == lineage {
		return r, false
	}
	r.Lineage = lineage
	return r, true
}

// Link records what the other nodes know about the past of a series.
func (k *Keeper) Link(ctx context.Context, series string, earlier []string) {
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	k.change(ctx, func(r Record) (Record, bool) {
		if r.Series != series {
			return r, false
		}
		return k.catalog().link(r, earlier)
	})
}

// HasEarlierSnapshots reports whether r's writer has snapshots from before a restore, which only newer ones displace.
func (c Catalog) HasEarlierSnapshots(r Record) bool {
	return slices.ContainsFunc(c.past(r), func(series string) bool {
		return len(c.snapshots[series]) > 0 && c.wroteAny(series, r.Writer.Is)
	})
}
