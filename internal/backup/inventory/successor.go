package inventory

import (
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/format/bump"
)

// Of leaves out empty snapshots, and those of other servers if this server has made any.
func (inv Inventory) Of(server string) Inventory {
	inv.Snapshots = slices.DeleteFunc(slices.Clone(inv.Snapshots), func(s Snapshot) bool { return s.Revision <= EmptyRevision })
	return inv.prefer(func(s Snapshot) bool { return inv.hasMarker(Data{Server: server}.ownerMarker(s.ID)) })
}

// prefer keeps only the good Snapshots, if there are any.
func (inv Inventory) prefer(good func(Snapshot) bool) Inventory {
	if slices.ContainsFunc(inv.Snapshots, good) {
		inv.Snapshots = slices.DeleteFunc(slices.Clone(inv.Snapshots), func(s Snapshot) bool { return !good(s) })
	}
	return inv
}

// Successor is Newest for a location whose data may have been restored before. Data with another ID
// is no rival if a restore has replaced it: its revision is far lower, and it made no later snapshot.
func (inv Inventory) Successor() (newest, rival Snapshot) {
	newest, _ = inv.Newest()
	return inv.prefer(func(s Snapshot) bool {
		return s.ID == newest.ID || !bump.IsRestore(s.Revision, newest.Revision) || s.Time.After(newest.Time)
	}).Newest()
}

func drillPrefix(id string) string { return HiddenPrefix + id + ".drill-" }

// DrillMarker returns the marker of a snapshot that a restored copy has made while the original ran.
func (s Snapshot) DrillMarker() string { return drillPrefix(s.ID) + s.Time.Format(timeFormat) }

// IsDrill reports whether s has its DrillMarker.
func (inv Inventory) IsDrill(s Snapshot) bool { return inv.hasMarker(s.DrillMarker()) }

// HasDrill reports whether any snapshot of the data id has had one.
func (inv Inventory) HasDrill(id string) bool {
	return slices.ContainsFunc(inv.markers, func(m string) bool { return strings.HasPrefix(m, drillPrefix(id)) })
}

// WithoutDrills leaves out the Snapshots of restore drills, unless there are no others.
func (inv Inventory) WithoutDrills() Inventory {
	return inv.prefer(func(s Snapshot) bool { return !inv.IsDrill(s) })
}

// AliasMarker returns the marker of a cluster that was founded on the data with this name.
func AliasMarker(id, name string) string { return HiddenPrefix + id + ".was-" + name }

// Alias returns the name in the AliasMarker of id, or else id.
func (inv Inventory) Alias(id string) string {
	for _, marker := range inv.markers {
		if name, ok := strings.CutPrefix(marker, AliasMarker(id, "")); ok {
			return name
		}
	}
	return id
}
