package roster

import (
	"cmp"
	"slices"

	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
)

// Legacy is the part of a roster that outlasts a restore, which begins a new Raft log. Each node keeps it in its seat,
// and the leader stores it in the data, from where it reaches the backups.
type Legacy struct {
	Format  int       `json:"format"`
	Size    int       `json:"size,omitempty"`
	Setting int       `json:"setting,omitempty"` // the highest among the members
	Gone    []Machine `json:"gone,omitempty"`
}

// Legacy returns what a restored cluster needs of r.
func (r Roster) Legacy() Legacy {
	gone := slices.DeleteFunc(slices.Clone(r.Machines), func(m Machine) bool { return !m.IsGone() })
	return Legacy{Format: r.Format, Size: r.Size, Setting: r.highestSetting(), Gone: gone}
}

// Beginning is all that decides a cluster's first roster.
type Beginning struct {
	Members  []clusterspec.Member
	Facts    map[uint64]Facts
	Settings []int     // the members' --cluster-size, generated or not
	List     int       // the length of the list with which a person has just founded the cluster, if any
	Legacy   Legacy    // zero unless the data was restored
	Links    []Machine // what an earlier release has recorded
}

// First returns the first roster.
func (b Beginning) First() Roster {
	r := Roster{Format: Format, Machines: slices.Concat(b.Legacy.Gone, b.Links)}.Follow(b.Members)
	for _, member := range b.Members {
		r = r.Edit(member.ID, func(m *Machine) { m.Facts, m.Listed = b.Facts[member.ID], b.List > 0 })
	}
	if highest := r.highestSetting(); highest != 0 && highest != b.Legacy.Setting { // a person has changed it since
		b.Legacy.Size = 0
	}
	r.Size = cmp.Or(b.List, b.Legacy.Size, b.sizeOfSettings())
	return r
}

// sizeOfSettings returns the lowest setting that the voters have not outgrown, or else the highest.
func (b Beginning) sizeOfSettings() (size int) {
	voters := len(slices.DeleteFunc(slices.Clone(b.Members), func(m clusterspec.Member) bool { return m.Learner }))
	for _, size = range slices.Sorted(slices.Values(b.Settings)) {
		if size >= voters {
			break
		}
	}
	return size
}
