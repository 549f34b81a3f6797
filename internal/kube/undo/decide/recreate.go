package decide

import (
	"slices"

	"github.com/keelson-io/keelson/internal/base/nested"
	"github.com/keelson-io/keelson/internal/kube/activity/writers"
	"github.com/keelson-io/keelson/internal/kube/gitops"
	"github.com/keelson-io/keelson/internal/kube/model"
)

// planRecreation handles the deleted objects.
func (d *decider) planRecreation() {
	chosen := d.chooseDeleted()
	for _, it := range d.items {
		switch {
		case chosen[it]:
			d.recreate(it)
		case !it.Selected, it.Routine, it.Now.exists(), !it.Then.exists():
		case it.skip != "":
			d.leave(it.skip, it, "")
		default:
			d.leave(d.reasonToStayDeleted(it), it, "")
		}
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
	if !it.custom() && Same(it.view(target), it.view(it.Then.Fields)) { // a custom resource returns with its status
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
	if slices.ContainsFunc(owners, func(ref any) bool { return d.Graph.byUID[nested.String(ref, "uid")] != nil }) {
		return ""
	}
	return Controlled
}

// chooseDeleted returns the missing objects that no controller replaces, and those that were deleted with them.
func (d *decider) chooseDeleted() map[*item]bool {
	chosen, parents := make(map[*item]bool), make(map[string]*item)
	choose := func(it *item) {
		if chosen[it] {
			return
		}
		chosen[it] = true
		safe := it.Now.exists() || d.assess(Recreate, it, it.Then.Fields)
		if safe && it.obstacle == "" && (!it.Routine || it.Is("ReplicaSet")) && (!it.runsOnce() || d.includes(Jobs)) {
			parents[model.UID(it.Then.Fields)], parents[it.Resource.Kind+"/"+it.Name] = it, it
		}
	}
	candidates := slices.DeleteFunc(slices.Clone(d.items), func(it *item) bool {
		return !it.Missing() || it.spared() || it.reasonToLeave(writers.Deleted, nil) == Excluded
	})
	for _, it := range candidates {
		if it.wanted() && d.reasonToStayDeleted(it) == "" {
			choose(it)
		}
	}
	syncs := d.changedSyncs()
	for before := -1; before < len(chosen); {
		before = len(chosen)
		for _, it := range candidates {
			if it.wentWith(parents) || it.prunedBy(syncs, parents) {
				choose(it)
			}
		}
	}
	return chosen
}

// wentWith reports whether an object was deleted with its owner, or if it has none, with its
// namespace or definition. parents has the returning objects, by UID and as KIND/NAME.
func (it *item) wentWith(parents map[string]*item) bool {
	if it.Is("Secret") && it.err() != nil { // its owners are unknown
		return true
	}
	var owners []*item
	for _, ref := range model.Owners(it.Then.Fields) {
		owners = append(owners, parents[nested.String(ref, "uid")])
	}
	if len(owners) > 0 && !slices.ContainsFunc(owners, func(owner *item) bool { return owner != nil }) {
		return false
	}
	// What a controller had already removed, such as a failed replica, stays deleted.
	controlled := it.reasonToLeave(writers.Deleted, nil) == Controlled && (it.custom() || len(owners) == 0)
	all := append(owners, parents["Namespace/"+it.Namespace], parents["CustomResourceDefinition/"+it.resourceName()])
	return slices.ContainsFunc(all, func(parent *item) bool {
		return parent != nil && (!controlled || parent.deletion().Revision <= it.deletion().Revision)
	})
}

// changedSyncs indexes the syncs among the changes by their earlier UIDs and links.
func (d *decider) changedSyncs() map[string]*item {
	syncs := make(map[string]*item)
	for _, it := range d.items {
		for _, link := range gitops.Identities(it.resourceName(), it.Then.Fields) {
			syncs[link.String()], syncs[model.UID(it.Then.Fields)] = it, it
		}
	}
	return syncs
}

// prunedBy is wentWith for the objects of a sync. A sync that is only reverted applies its objects
// again by itself, but its claims must be there first, or it would start on empty volumes.
func (it *item) prunedBy(syncs, parents map[string]*item) bool {
	above := []*item{it}
	for i := 0; i < len(above); i++ {
		for _, id := range gitops.Parents(above[i].Then.Fields) {
			if sync := syncs[id]; sync != nil && !slices.Contains(above, sync) {
				above = append(above, sync)
			}
		}
	}
	ownerless := len(model.Owners(it.Then.Fields)) == 0 // an operator may copy the marks of its resource
	return ownerless && slices.ContainsFunc(above[1:], func(sync *item) bool {
		if parents[model.UID(sync.Then.Fields)] != nil {
			return sync.deletion().Revision <= it.deletion().Revision
		}
		reverted := sync.step != nil && sync.step.Action == Revert && !Same(gitops.Inputs(sync.Now.Fields), gitops.Inputs(sync.step.Target))
		return reverted && it.kind().Irreplaceable
	})
}
