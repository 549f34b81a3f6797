package decide

import (
	"fmt"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/kube/apply"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
)

// retain returns the command that makes a volume outlive its claim, if it needs one.
func (d *decider) retain(name string) []Command {
	volume := d.Graph.volumes[name]
	if volume == nil || model.Retained(volume.Fields) {
		return nil
	}
	return []Command{volume.patch(`{"spec":{"` + model.ReclaimPolicyField + `":"Retain"}}`)}
}

// retainBelow is retain for the claims that are deleted with an owner.
func (d *decider) retainBelow(owner map[string]any) (commands []Command) {
	for _, n := range d.Graph.below(owner) {
		commands = append(commands, d.retain(n.volume)...)
	}
	return commands
}

// stopPods releases a claim. A StatefulSet that keeps running would replace it with an empty one.
func (d *decider) stopPods(a *Advice, claim *Object) {
	for _, pod := range d.Graph.podsOf(claim) {
		if set := d.Graph.byUID[pod.owner]; set != nil && set.replicas > 0 {
			a.Commands = append(a.Commands, set.kubectl("scale", "--replicas=0"))
			a.Afterwards = append(a.Afterwards, set.kubectl("scale", fmt.Sprint("--replicas=", set.replicas)))
		} else {
			a.Commands = append(a.Commands, pod.kubectl("delete", "--ignore-not-found"))
		}
	}
}

// checkVolume reports a claim that will not have the volume that it had.
func (d *decider) checkVolume(claim *item) {
	old := model.VolumeOf(claim.Then.Fields)
	returns := func(s *Step) bool { return s.Is("PersistentVolume") && s.Name == old }
	if old == "" || old == model.VolumeOf(claim.Now.Fields) {
		return
	}
	volume := d.Graph.volumes[old]
	switch {
	case claim.spared():
		d.leave(LostVolume, claim, "its data was on the volume "+old)
	case volume == nil && !slices.ContainsFunc(d.plan.Steps, returns):
		d.leave(LostVolume, claim, "its data was on the volume "+old+", which is gone")
		d.plan.Advise(Advice{
			Why:      "If your storage still has the disk of " + old + ", or once you have restored it from a backup, bring the volume back",
			Commands: []Command{{Objects: []string{"persistentvolume/" + old}, Include: Data}}, Again: true,
		})
	case volume == nil:
		if claim.Now.exists() {
			d.leave(LostVolume, claim, "its data is on the volume "+old+"; when that is back, run the undo again")
		}
	case !reservedFor(volume, &claim.Object):
		d.leave(LostVolume, claim, "its data was on the volume "+old+", which is not reserved for it: check its contents")
	case claim.Now.exists():
		d.leave(LostVolume, claim, "its data is on the volume "+old+", which it does not use")
		d.plan.Advise(d.swapVolume(claim, volume))
	case !model.Retained(volume.Fields) && model.ClaimUID(volume.Fields) != "":
		d.leave(LostVolume, claim, "its data is on the volume "+old+", which is not retained")
		d.plan.Advise(Advice{Why: "Retain the volume now, before it is erased", Commands: d.retain(old), Again: true})
	}
}

func reservedFor(volume *Live, claim *Object) bool {
	ref := nested.Map(volume.Fields, "spec", "claimRef")
	return ref["namespace"] == claim.Namespace && ref["name"] == claim.Name
}

// swapVolume says how a replaced claim gets its old volume. The new one is retained, since it may have data by now.
func (d *decider) swapVolume(claim *item, volume *Live) Advice {
	a := Advice{Commands: slices.Concat(d.retain(volume.Name), d.retain(model.VolumeOf(claim.Now.Fields)))}
	if owner := d.replacedOwner(claim); owner != nil {
		a.Why, a.Again = "To return to the old data and Secrets, delete the new "+owner.Title+", and keep its volumes", true
		a.Commands = slices.Concat(a.Commands, d.retainBelow(owner.Now.Fields))
		a.Finally = []Command{owner.kubectl("delete", "--cascade=foreground")}
		for _, n := range d.Graph.dependents[model.UID(owner.Now.Fields)] {
			a.Finally = append(a.Finally, d.awaitDeletion(&n.Object))
		}
		return a
	}
	a.Why = "To return " + claim.Title + " to its old data, replace it and restart its pods; both volumes are kept"
	if model.ClaimUID(volume.Fields) != "" {
		a.Commands = append(a.Commands, volume.kubectl("patch", "--type=json", "-p", apply.Reservation(volume.Fields)))
	}
	deletion, fromTemplate := claim.kubectl("delete"), false
	for _, pod := range d.Graph.podsOf(&claim.Object) {
		deletion.Kubectl = append(deletion.Kubectl, pod.Ref)
		fromTemplate = fromTemplate || strings.HasSuffix(claim.Name, "-"+pod.Name)
	}
	if fromTemplate { // kubectl can mistake the replacement for the deleted claim, and wait forever
		deletion.Kubectl = append(deletion.Kubectl, "--wait=false")
	}
	a.Commands = append(a.Commands, deletion)
	if !fromTemplate { // otherwise its StatefulSet creates it, and it binds the reserved volume
		a.Commands = append(a.Commands, claim.undoAdvised())
	}
	return a
}

// replacedOwner returns the owner of a claim if that was created again too, and its deletion would only take along new objects.
func (d *decider) replacedOwner(claim *item) *item {
	for _, it := range d.items {
		owns := func(ref any) bool { return nested.String(ref, "uid") == model.UID(it.Now.Fields) }
		if !it.wanted() || !it.Replaced() || !slices.ContainsFunc(model.Owners(claim.Now.Fields), owns) {
			continue
		}
		risky := func(n *node) bool { return n.created <= d.Revision || n.precious && !n.Is("PersistentVolumeClaim") }
		if lossOf(&it.Object, it.Now.Fields) == "" && d.Graph.dependent(it.Now.Fields, risky) == nil {
			return it
		}
	}
	return nil
}
