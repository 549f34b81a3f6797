package roster

import (
	"slices"

	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
)

// Listing is what a list of all nodes means for a cluster. The zero value means nothing.
type Listing struct {
	Resize
	Changes  bool                 // the roster lacks a part of Resize
	Complete bool                 // each node of the list is up, and votes
	Surplus  []clusterspec.Member // those that it leaves out

	// Unknown are left out, but no earlier list has named them. The list is then out of date, and the other fields are zero.
	Unknown []clusterspec.Member
}

// Compare takes a list of so many nodes, which are at these peer URLs.
func (r Roster) Compare(members []clusterspec.Member, up []uint64, urls []string, nodes int) Listing {
	l, voters := Listing{Resize: Resize{Size: nodes}}, 0
	for _, m := range members {
		switch {
		case Overlap(m.PeerURLs, urls):
			l.Listed = append(l.Listed, m.ID)
			if !m.Learner && slices.Contains(up, m.ID) {
				voters++
			}
		case r.Machine(m.ID).Listed:
			l.Surplus = append(l.Surplus, m)
		default:
			l.Unknown = append(l.Unknown, m)
		}
	}
	if len(l.Unknown) > 0 {
		return Listing{Unknown: l.Unknown}
	}
	l.Changes, l.Complete = !r.Resized(l.Resize).Equal(r), voters >= nodes
	return l
}
