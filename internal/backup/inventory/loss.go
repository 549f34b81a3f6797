package inventory

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"time"
)

// A server that has lost its disk starts with new data beside the snapshots of the real data.
// Until these are restored or moved away, its own snapshots are unconfirmed, so they neither hide the
// real ones nor make them expire. The lost disk remembers nothing, so the location has markers.

// Data describes a server's current data.
type Data struct {
	ID       string
	Server   string    // see backup.Origin
	Oldest   time.Time // of the oldest version
	Restored bool      // the oldest version has no time
	Began    time.Time // zero unless the data is new
	Empty    bool      // it had no writes after the listing, so no listed snapshot can be of this data

	Follows []Snapshot // of the previous Verdict, whose markers may not be stored yet
}

// Verdict says whether a location has data that the server has lost.
type Verdict struct {
	Lost      Snapshot // the newest one with lost data; if there is none, the server's snapshots are confirmed
	Forked    Snapshot // made after Lost, but with a lower revision
	LostAgain Snapshot // the newest unconfirmed one from between Lost and the current data

	Follows []Snapshot // the newest of each earlier ID when the data began
	Foreign []Snapshot // the same for IDs that belong to other servers
	Markers []string   // the names that should exist, and do not
}

func ownerPrefix(id string) string { return HiddenPrefix + id + ".owner-" }

func (d Data) ownerMarker(id string) string {
	return fmt.Sprintf("%s%.8x", ownerPrefix(id), sha256.Sum256([]byte(d.Server)))
}

func (d Data) followsPrefix() string { return HiddenPrefix + d.ID + ".follows-" }

// Judge compares a server's data with the location.
func (inv Inventory) Judge(d Data) (v Verdict) {
	byID := inv.WithData()
	v.Follows, v.Foreign = inv.predecessors(d)
	if d.Server != "" {
		v.Markers = append(v.Markers, d.ownerMarker(d.ID))
	}
	for _, last := range v.Follows {
		v.Markers = append(v.Markers, d.followsPrefix()+strings.TrimSuffix(last.String(), ".db"))
		if lost := d.lost(last, byID[last.ID]); byTime(lost, v.Lost) > 0 {
			v.Lost, v.Forked = lost, Snapshot{}
			if last.Revision < lost.Revision && slices.Contains(byID[last.ID], last) {
				v.Forked = last
			}
		}
	}
	v.Markers = slices.DeleteFunc(v.Markers, inv.hasMarker)
	v.LostAgain = inv.lostAgain(d, v.Lost)
	return v
}

func (inv Inventory) hasMarker(name string) bool { return slices.Contains(inv.markers, name) }

// predecessors returns the Follows and Foreign of a Verdict.
func (inv Inventory) predecessors(d Data) (follows, foreign []Snapshot) {
	follows = slices.Clone(d.Follows)
	for _, marker := range inv.markers {
		name, ours := strings.CutPrefix(marker, d.followsPrefix())
		if s, ok := ParseName(name + ".db"); ours && ok && !slices.Contains(follows, s) {
			follows = append(follows, s)
		}
	}
	for id, found := range inv.WithData() {
		last := slices.MaxFunc(found, func(a, b Snapshot) int { return a.Time.Compare(b.Time) })
		earlier := d.Empty || last.Time.Before(d.Began) || last.Time.Equal(d.Began) && id != d.ID
		known := slices.ContainsFunc(follows, func(s Snapshot) bool { return s == last || s.ID == id && id != d.ID })
		owned := slices.ContainsFunc(inv.markers, func(m string) bool { return strings.HasPrefix(m, ownerPrefix(id)) })
		switch {
		case !earlier || known:
		case id == d.ID || !owned || inv.hasMarker(d.ownerMarker(id)):
			follows = append(follows, last)
		default:
			foreign = append(foreign, last)
		}
	}
	return follows, foreign
}

// lost returns the newest of found that has lost data. found has the ID of last, which was the newest
// snapshot when the data began.
func (d Data) lost(last Snapshot, found []Snapshot) (newest Snapshot) {
	// The ID of an older version's cluster follows from its flags, so its real data may be back under it.
	isBack := last.ID == d.ID && !d.Oldest.IsZero() && d.Oldest.Before(last.Time)
	if d.Restored || isBack {
		return Snapshot{}
	}
	for _, s := range found {
		switch {
		case !s.Time.After(last.Time):
			newest = s
		case last.ID != d.ID:
			return Snapshot{} // another server still has that data
		}
	}
	return newest
}

func (inv Inventory) lostAgain(d Data, lost Snapshot) (newest Snapshot) {
	for _, s := range inv.unconfirmed {
		switch {
		case s.Revision <= EmptyRevision || s.Time.Before(lost.Time):
		case s.ID == d.ID && !s.Time.Before(d.Began): // of the current data
		case d.Server != "" && !inv.hasMarker(d.ownerMarker(s.ID)): // of another server
		case byTime(s, newest) > 0:
			newest = s
		}
	}
	return newest
}
