package decide

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/kube/apply"
	"github.com/keelson-io/keelson/internal/kube/gitops"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
)

// RetainedLabel marks the volumes that undo has retained. Its value is their earlier reclaim policy.
const RetainedLabel = "keelson.io/retained-by-undo"

// risk is what a step can cost, whatever reacts to it.
type risk struct {
	claims []*node  // whose volumes must be retained first
	hazard string   // why no retention makes the step safe
	reason Reason   // that overrides the hazard
	pruned []string // the new objects with data that a sync may delete
}

// provokes reports whether a controller may react to an action by deleting something. target is nil for a deletion.
func (d *decider) provokes(action Action, it *item, target map[string]any) bool {
	switch {
	case d.includes(Data):
		return false
	case action == Revert:
		return !nested.Same(target, it.Now.Fields)
	case action == Recreate:
		return it.custom()
	}
	return action == Delete
}

// assess sets the risk of an action, and reports whether it can be taken.
func (d *decider) assess(action Action, it *item, target map[string]any) bool {
	it.risk = risk{reason: Data}
	if !d.provokes(action, it, target) {
		return true
	}
	r := d.Graph.reachOf(it, target)
	if action != Recreate {
		d.assessPruning(it, r)
	}
	if it.hazard != "" {
		return false
	}
	for _, claim := range d.Graph.claims {
		if !d.endangers(action, it, target, r, claim) {
			continue
		}
		if why := d.unretainable(claim); why != "" {
			it.hazard = cmp.Or(it.hazard, "a controller could then delete "+claim.Title+", "+why)
			d.offerRetention(claim)
		}
		it.claims = append(it.claims, claim)
	}
	return it.hazard == ""
}

// endangers reports whether a step must wait until the volume of a claim is safe.
func (d *decider) endangers(action Action, it *item, target map[string]any, r *reach, claim *node) bool {
	isNew := claim.created > d.Revision
	pending := d.Graph.pending(claim)
	unmarked := !claim.tracked && claim.owner == ""
	stray := unmarked && (isNew || claim.operated) // any operator may be in charge of it
	nearby := claim.Namespace == it.Namespace
	switch {
	case action == Recreate && pending:
		return false
	case claim.deleted: // any step may restart the pod that holds it
		return !pending && (nearby || r.namespaces[claim.Namespace])
	case claim.Key == it.Key:
		return it.exposes(target) && (!pending || !it.chosen())
	case r.dropped[claim.Name] && (nearby || it.custom()):
		return true
	case pending && claim.modified <= d.Revision:
		return false
	case r.namespaces[claim.Namespace], r.dropped[claim.Namespace] && it.custom():
		return true
	case it.custom():
		return stray
	}
	return it.Instructs() && stray && nearby && !pending && len(gitops.Trackers(it.Newest())) == 0
}

// unretainable says why undo cannot make the volume of a claim safe; "" if it can, or if the volume is safe.
func (d *decider) unretainable(claim *node) string {
	volume := d.Graph.volumeOf(claim)
	if d.Graph.pending(claim) {
		return "which has no volume to retain yet"
	}
	if volume == nil || volume.Fields == nil {
		return "whose volume cannot be read"
	}
	switch protected, _ := protection(volume.Fields); {
	case model.Retained(volume.Fields):
		return ""
	case protected || volume.Excluded:
		return "whose volume is excluded or protected, and not retained"
	case len(gitops.Trackers(volume.Fields)) > 0:
		return "whose volume gets its reclaim policy from a chart or sync"
	case d.Unretainable[volume.Name] != "":
		return "whose volume cannot be retained: " + d.Unretainable[volume.Name]
	}
	return ""
}

func (d *decider) offerRetention(claim *node) {
	switch volume := d.Graph.volumeOf(claim); {
	case d.Graph.pending(claim):
		d.plan.Advise(Advice{
			Why:      "Wait for the volumes of these claims, or delete those that stay pending",
			Commands: []Command{claim.kubectl("wait", "--for=jsonpath={.status.phase}=Bound", "--timeout=5m")}, Again: true,
		})
	case volume != nil && d.Unretainable[volume.Name] != "":
		d.plan.Advise(Advice{Why: "Have an administrator retain these volumes", Commands: d.retain(volume.Name), Again: true})
	}
}

// hold leaves an object for the hazard that assess has found.
func (d *decider) hold(it *item, verb string) {
	d.leave(it.reason, it, "not "+verb+": "+it.hazard)
	d.kept = append(d.kept, it)
}

// retainVolumes adds a step for each volume that another step endangers. Any object can be some controller's
// input, so the volumes of all other new or deleted claims are retained too, but no step waits for those.
func (d *decider) retainVolumes() {
	steps, provoked := make(map[*node]*Step), false
	add := func(claim *node) *Step {
		if volume := d.Graph.volumeOf(claim); steps[claim] == nil && !model.Retained(volume.Fields) {
			it := &item{Change: Change{Object: volume.Object, Then: volume.State, Now: volume.State}, request: d.Request}
			note := "keeps the data of " + claim.Title + ", in case a controller reacts to this undo by deleting the claim"
			steps[claim] = &Step{item: it, Action: Retain, First: true, Notes: []string{note}}
			d.plan.Steps = append(d.plan.Steps, steps[claim])
			d.plan.Offer("Release a retained volume. This ERASES it if its claim is gone", volume.patch(releasePatch(volume.Fields)))
		}
		return steps[claim]
	}
	for _, s := range slices.Clone(d.plan.Steps) {
		if !d.provokes(s.Action, s.item, s.Target) {
			continue
		}
		provoked = true
		if len(s.pruned) > 0 {
			s.Notes = append(s.Notes, "a sync may then DELETE the new "+strings.Join(s.pruned, ", "))
		}
		for _, claim := range s.claims {
			if retention := add(claim); retention != nil {
				s.Needs = append(s.Needs, retention)
			}
		}
	}
	for _, claim := range d.Graph.claims {
		atRisk := provoked && (claim.created > d.Revision || claim.deleted)
		atRisk = atRisk || d.prunedLater(claim)
		if !atRisk || d.Graph.volumeOf(claim) == nil {
			continue
		}
		if why := d.unretainable(claim); why != "" {
			d.plan.Warnings = append(d.plan.Warnings, "no step is known to affect "+claim.Title+", "+why)
		} else {
			add(claim)
		}
	}
}

func releasePatch(volume map[string]any) string {
	return ValueText(policyPatch(model.ReclaimPolicy(volume), nil))
}

// RetentionPatch returns the merge patch of a step that retains a volume.
func (s *Step) RetentionPatch() map[string]any {
	return policyPatch("Retain", model.ReclaimPolicy(s.Now.Fields))
}

func policyPatch(policy string, label any) map[string]any {
	return map[string]any{
		"metadata": map[string]any{"labels": map[string]any{RetainedLabel: label}},
		"spec":     map[string]any{model.ReclaimPolicyField: policy},
	}
}

// lostMarks returns the labels and annotations whose current values the target lacks, apart from those that every deployment rewrites.
func lostMarks(now, target map[string]any) (paths []Path) {
	routine := []string{apply.LastApplied, "helm.sh/chart", "app.kubernetes.io/version"}
	for _, place := range []string{"annotations", "labels"} {
		for _, name := range slices.Sorted(maps.Keys(nested.Map(now, "metadata", place))) {
			if path := (Path{"metadata", place, name}); !nested.Same(path.in(now), path.in(target)) && !slices.Contains(routine, name) {
				paths = append(paths, path)
			}
		}
	}
	return paths
}

func isGuard(fields map[string]any, mark Path) bool {
	return gitops.IsGuard(mark[2], nested.String(mark.in(fields)))
}

// keepMarks keeps the labels and annotations of an object with data, since any of them may be what stops a tool from deleting it.
func (it *item) keepMarks(r *reversion) {
	if it.chosen() {
		return
	}
	storage := it.holdsData() && !it.kind().Container
	for _, mark := range lostMarks(r.now, r.target) {
		var stays bool
		switch {
		case isGuard(r.now, mark):
			stays = it.hasData || it.custom() || it.Is("Secret", "StatefulSet")
		case mark.in(r.target) == nil:
			stays = it.hasData
		default:
			stays = storage && !isGuard(r.target, mark)
		}
		if stays {
			r.keep(Data, mark...)
		}
	}
}
