package decide

import (
	"maps"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/kube/activity/writers"
	"github.com/keelson-io/keelson/internal/kube/apply"
	"github.com/keelson-io/keelson/internal/kube/gitops"
	"github.com/keelson-io/keelson/internal/kube/nested"
)

// syncReaction is how long a sync may take for dependencies and retries, in addition to its intervals.
const syncReaction = 30 * time.Minute

// orders returns the part of a version from which a controller decides which Secrets and claims exist.
func (o *Object) orders(fields map[string]any) map[string]any {
	if o.IsSync() || o.Resource.Group == gitops.FluxSources {
		return gitops.Inputs(fields)
	}
	part := nested.Clone(fields)
	maps.DeleteFunc(part, func(name string, _ any) bool { return name == "apiVersion" || name == "metadata" || name == "status" })
	if o.IsWorkload() {
		delete(nested.Map(part, "spec"), "template")
	}
	return part
}

func (o *Object) ordersDiffer(a, b map[string]any) bool {
	return !nested.Same(o.orders(a), o.orders(b))
}

// remakes reports whether an object is reverted to before the edit that has made a controller delete another. A deletion that the
// audit log shows to be a person's is no reaction.
func (d *decider) remakes(it, deleted *item) bool {
	switch {
	case it.step == nil, it.step.Action != Revert, len(it.Edits) == 0, it.Edits[0].Revision > deleted.node.Ended:
		return false
	case it.Replaced():
		return true
	case !it.ordersDiffer(it.Now.Fields, it.step.Target):
		return false
	}
	chain := append(d.above(deleted), deleted)
	if slices.ContainsFunc(chain, func(link *item) bool { return link.deletion().User.IsHuman() }) {
		return false
	}
	return slices.ContainsFunc(chain, func(link *item) bool { // finalizers can delay the rest of a cascade for long
		return link.deletion().Revision != 0 && deleted.node.Outlived(link.node) && it.provoked(link.deletion(), chain)
	})
}

// provoked reports whether the last edit of the object's orders before a deletion goes back, and the deletion has followed it promptly.
func (it *item) provoked(deletion Edit, chain []*item) bool {
	for _, e := range slices.Backward(it.Edits) {
		reason := it.reasonToLeave(e.Event, e.By)
		harmless := e.Before.Fields != nil && e.After.Fields != nil && !it.ordersDiffer(e.Before.Fields, e.After.Fields)
		if e.Revision > deletion.Revision || e.Event != writers.Changed || reason == Controlled || harmless {
			continue
		}
		selective := len(it.request.By) > 0 || it.request.Operation
		at := e.timeBefore(deletion.Revision)
		prompt := at.IsZero() || deletion.Time.IsZero() || it.reactsWithin(deletion.Time.Sub(at), e, chain)
		return reason == "" && (!selective || it.requested(e)) && prompt
	}
	return false
}

// reactsWithin reports whether the controllers of a chain can take so long to act on an edit. A suspended sync waits for a person.
func (it *item) reactsWithin(delay time.Duration, e Edit, chain []*item) bool {
	if !it.IsSync() && it.Resource.Group != gitops.FluxSources && !it.kind().Settings {
		return delay <= apply.Reaction
	}
	limit, suspended := syncReaction, len(gitops.Suspensions(it.resourceName(), e.After.Fields)) > 0
	for _, link := range chain {
		limit += gitops.Interval(link.Then.Fields)
		suspended = suspended || len(gitops.Suspensions(link.resourceName(), link.Then.Fields)) > 0
	}
	return suspended || delay <= limit
}

// timeBefore returns the time of the edit's last write before a revision.
func (e Edit) timeBefore(revision int64) time.Time {
	for _, w := range slices.Backward(e.Further) {
		if w.Revision < revision {
			return w.Time
		}
	}
	return e.Time
}
