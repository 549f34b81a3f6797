package decide

import (
	"slices"

	"github.com/keelson-io/keelson/internal/kube/gitops"
)

// assessPruning looks at what a sync has gained since the revision, and what no reclaim policy protects.
func (d *decider) assessPruning(it *item, r *reach) {
	for _, n := range r.linked {
		switch {
		case !n.tracked:
		case n.kind().Container && d.adopted[n.Key] != nil:
			it.reason, it.hazard = Data, "a sync could then delete the older "+n.Title+", which it has adopted"
			d.adopted[n.Key].blocks = true
		case n.created <= d.Revision:
		case n.custom() && n.precious && !n.IsSync(): // such as a snapshot or a managed database
			it.reason, it.hazard = Data, "a sync could then delete the new "+n.Title
		case !d.includes(Secrets) && d.Graph.generatedIn(n) != nil:
			it.reason, it.hazard = Secrets, "a sync could then delete "+d.Graph.generatedIn(n).Title
		case n.holdsData():
			it.pruned = append(it.pruned, n.Title)
		}
	}
}

// findAdopted notes the older objects with data that a sync has begun to track. It prunes them when its repository goes back.
func (d *decider) findAdopted() {
	d.adopted = make(map[string]*item)
	for _, it := range d.items {
		if !it.holdsData() || it.Then.Fields == nil || it.going() {
			continue
		}
		earlier := gitops.Trackers(it.Then.Fields)
		if slices.ContainsFunc(gitops.Trackers(it.Now.Fields), func(l gitops.Link) bool { return !slices.Contains(earlier, l) }) {
			d.adopted[it.Key] = it
		}
	}
}

// staysAdopted reports whether keepMarks leaves an adopted object with its sync.
func (d *decider) staysAdopted(it *item) bool {
	return d.adopted[it.Key] != nil && it.wanted() && !it.chosen() && !d.includes(Data)
}

func (d *decider) adviseOnAdopted() {
	a := Advice{Why: "Detach these older objects from the sync that has adopted them, or it deletes them when its repository goes back"}
	for _, it := range d.items {
		if it.blocks || d.staysAdopted(it) {
			a.Commands, a.Again = append(a.Commands, it.undo("")), a.Again || it.blocks
		}
	}
	d.plan.Advise(a)
}

// prunedLater reports whether a claim or its namespace stays adopted.
func (d *decider) prunedLater(claim *node) bool {
	for _, it := range d.adopted {
		inside := it.Is("Namespace") && it.Name == claim.Namespace
		if d.staysAdopted(it) && (inside || it.Key == claim.Key) {
			return true
		}
	}
	return false
}
