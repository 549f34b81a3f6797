package roster

import (
	"cmp"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
)

// Legacy is the part of a roster that outlasts a restore, which begins a new Raft log. Each node keeps it in its seat,
// and the leader stores it in the data, from where it reaches the backups.
type Legacy struct {
	Format   int       `json:"format"`
	Size     int       `json:"size,omitempty"`
	Setting  int       `json:"setting,omitempty"` // the highest among the members
	Machines []Machine `json:"machines,omitempty"`
}

// Legacy returns what a restored cluster needs of r.
func (r Roster) Legacy() Legacy {
	l := Legacy{Format: r.Format, Size: r.Size, Setting: r.highestSetting()}
	for _, m := range r.Machines {
		if m.isLive() {
			m.Left, m.Diverged = Lost, true
		}
		m.Was, m.Returned, m.Refused = 0, time.Time{}, time.Time{}
		l.Machines = append(l.Machines, m)
	}
	return l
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
	r := Roster{Format: Format, Machines: slices.Concat(b.Legacy.Machines, b.Links)}.Follow(b.Members)
	for _, member := range b.Members {
		self := Applicant{Facts: b.Facts[member.ID], Name: member.Name, PeerURLs: member.PeerURLs}
		wasListed := slices.ContainsFunc(r.Machines, func(m Machine) bool { return m.Listed && !m.IsGone() && m.Is(self) })
		r = r.welcome(self, 0).Edit(member.ID, func(m *Machine) { m.Facts, m.Listed = self.Facts, b.List > 0 || wasListed })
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
