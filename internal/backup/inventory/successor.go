package inventory

import (
	"slices"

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
