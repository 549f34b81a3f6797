package inventory

import (
	"slices"
	"strings"
)

// Owned returns the IDs that have the owner marker of a server. All installations of a package have the same one.
func (inv Inventory) Owned(server string) (ids []string) {
	for id := range inv.WithData() {
		if server == "" || inv.hasMarker(Data{Server: server}.ownerMarker(id)) {
			ids = append(ids, id)
		}
	}
	return ids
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

// Alias returns the name of the data on which an earlier release has founded the cluster id, or else id.
func (inv Inventory) Alias(id string) string {
	for _, marker := range inv.markers {
		if name, ok := strings.CutPrefix(marker, HiddenPrefix+id+".was-"); ok {
			return name
		}
	}
	return id
}

// Beacon returns the name of the object that exists while a server runs on the data id, or after it has crashed.
func Beacon(id string) string { return HiddenPrefix + id + ".running" }
