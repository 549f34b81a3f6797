package decide

import (
	"bytes"
	"slices"

	"github.com/keelson-io/keelson/internal/kube/activity/writers"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
)

// planRecreation handles the deleted objects.
func (d *decider) planRecreation() {
	d.findCascades()
	d.findSuccessors()
	chosen := d.chooseDeleted()
	for _, it := range d.items {
		switch {
		case chosen[it] && it.isRevoked():
			d.leaveRevoked(it)
			delete(chosen, it) // no step waits for it
		case chosen[it]:
			d.recreate(it)
		case it.successor != nil && (it.wanted() || len(it.remadeBy) > 0):
			d.leave(Controlled, it, "its controller has replaced it with "+it.successor.Title)
		case !it.Selected && len(it.remadeBy) > 0:
			d.leaveLost(it)
		case !it.Selected, it.Routine, it.Now.exists(), !it.Then.exists():
		case it.skip != "":
			d.leave(it.skip, it, "")
		default:
			d.leave(d.reasonToStayDeleted(it), it, "")
		}
	}
	for _, it := range d.items {
		for _, above := range it.remadeBy {
			if above.step != nil && chosen[it] {
				above.step.After = append(above.step.After, it.Title)
			}
		}
	}
}

// leaveLost names a Secret or claim that a step needs, but that cannot return.
func (d *decider) leaveLost(it *item) {
	went := "it went with " + it.remadeBy[0].Title
	early := func(above *item) bool { return above.Vanishing() || above.step != nil && above.step.Action == Revert }
	switch {
	case it.awaited() && (it.Is("Namespace") || slices.ContainsFunc(it.remadeBy, early)): // a repeated undo would no longer find it
		d.decideTerminating(it)
	case it.Now.Terminating():
		d.leave(Outside, it, went+", and is still being deleted")
	case it.Now.exists() && !it.Differs():
	case it.spared():
		d.leave(it.skip, it, went+", whose controller may replace it")
	case it.Now.exists():
		d.leave(Outside, it, went+", and another one has taken its place")
		if it.Is("Secret") {
			d.offerSecret(&it.Object, Controlled)
		}
	default: // its writers are excluded
		d.leave(Excluded, it, went+", whose controller may replace it")
	}
}

func (d *decider) recreate(it *item) {
	switch {
	case it.Now.exists():
		d.plan.Steps = append(d.plan.Steps, &Step{item: it, Action: Complete, Target: it.restored()})
	case it.Routine: // package undelete drops it, unless an unfinished rollout needs it
		if it.err() == nil && !it.runsOnce() {
			d.add(Recreate, it, nil)
		}
	case it.err() != nil:
		d.decideUnknown(it)
		if it.refused {
			d.plan.Missing = append(d.plan.Missing, &it.Change)
		}
	case it.obstacle != "":
		d.refuse(it, it.obstacle)
	case it.runsOnce() && !d.includes(Jobs):
		d.leave(Jobs, it, "")
	case it.Is("PersistentVolume") && !model.Retained(it.last().Fields) && !d.includes(Data):
		d.leave(Data, it, "not recreated: its reclaim policy has erased it, or could do so")
	case it.hazard != "":
		d.hold(it, "recreated")
	default:
		d.add(Recreate, it, it.restored(), credentialNotes(nil, it.Then.Fields)...)
	}
}

// deletion returns the edit that began the deletion of the earlier object; zero if there is none.
func (c *Change) deletion() Edit {
	for _, e := range c.Edits {
		if e.Event == writers.Deleted {
			return e
		}
	}
	return Edit{}
}

// WrittenAndDeleted reports whether the earlier object was written again before its deletion.
func (c *Change) WrittenAndDeleted() bool {
	last := c.deletion().Before
	return c.Then.exists() && last.exists() && !bytes.Equal(last.Value, c.Then.Value)
}

// EndAt drops the edits from a revision up to the deletion, which then starts from the version that the object had before them.
func (c *Change) EndAt(revision int64, intact State) {
	end := c.deletion().Revision
	c.Edits = slices.DeleteFunc(c.Edits, func(e Edit) bool { return e.Revision >= revision && e.Revision < end })
	if intact.Err != nil { // it was thinned out
		intact = c.Then
	}
	c.Edits[slices.IndexFunc(c.Edits, func(e Edit) bool { return e.Revision == end })].Before = intact
}

// last returns the earlier object as it was just before its deletion, as far as that is known.
func (c *Change) last() State {
	if last := c.deletion().Before; last.Err == nil && last.Fields["apiVersion"] == c.Then.Fields["apiVersion"] {
		return last
	}
	return c.Then
}

// restored returns the object to recreate, or nil if that is the earlier one. It has what controllers
// wrote until its deletion: a lock must not return with an earlier holder.
func (it *item) restored() map[string]any {
	last := it.last().Fields
	if it.request.includes(Controlled) {
		return nil
	}
	it.hasData = it.holdsData()
	target := it.revert(last).target
	if !it.custom() && nested.Same(it.view(target), it.view(it.Then.Fields)) { // a custom resource returns with its status
		return nil
	}
	model.SetEntries(target, it.Managers(last))
	return Keep(target, it.Then.Fields, []Path{{"metadata", model.OwnersField}})
}

// reasonToStayDeleted is empty if an object returns even though none of its owners does.
func (d *decider) reasonToStayDeleted(it *item) Reason {
	owners := model.Owners(it.Then.Fields)
	if reason := it.reasonToLeave(writers.Deleted, nil); reason != "" || len(owners) == 0 || d.includes(Controlled) {
		return reason
	}
	chain := []*item{it}
	if it.irreplaceable() { // an owner that exists recreates those between them
		chain = append(chain, d.above(it)...)
	}
	for _, link := range chain {
		lives := func(uid string) bool { return d.Graph.byUID[uid] != nil }
		if link != it && link.Replaced() || slices.ContainsFunc(link.node.Owners, lives) {
			return ""
		}
	}
	return Controlled
}
