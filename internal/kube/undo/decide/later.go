package decide

import (
	"slices"

	"github.com/keelson-io/keelson/internal/kube/activity/writers"
	"github.com/keelson-io/keelson/internal/kube/gitops"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
)

// IsLater reports whether an edit follows the last revision to take back. until is 0 if there is none.
func (e Edit) IsLater(until int64) bool { return until != 0 && e.Revision > until }

// keepRescue leaves what people have done after Request.Until. Where that meets the incident in one field or list, it wins.
//
// An object of the incident still returns if it was deleted since, or if a sync has spoiled it again: the next steps rely on that.
func (it *item) keepRescue() {
	until := it.request.Until
	if until == 0 || it.skip != "" {
		return
	}
	goesBack := func(e Edit) bool { return it.reasonToLeave(e.Event, e.By) == "" }
	earlier, bystander := it.Then.Fields, !slices.ContainsFunc(it.Edits, func(e Edit) bool { return !e.IsLater(until) && goesBack(e) })
	for _, e := range it.Edits {
		if !e.IsLater(until) || !goesBack(e) || it.onlySuspends(e) {
			continue
		}
		byPerson := it.evidence.Judge(it.subject, e.Event, e.By).Role() == writers.Person
		repeats := !byPerson || e.isOwn() || it.reacts(e) || it.reapplies(e)
		switch {
		case bystander:
			it.skip = Later
		case repeats, e.Event == writers.Deleted, e.Before.Terminating():
		case it.Then.Fields == nil, e.Before.Fields == nil, e.After.Fields == nil, it.Moved():
			it.skip = Later
		default:
			merged := merge(it.Then.Fields, it.view(e.Before.Fields), it.view(e.After.Fields))
			it.Then.Fields = nested.Map(Path{"metadata", model.ManagersField}.replace(merged, it.managersWith([]Edit{e})))
			it.rescued = ChangedPaths(earlier, it.Then.Fields)
		}
	}
}

// reapplies reports whether a sync has only restored what it had applied in the incident. Otherwise it may bring the fix.
func (it *item) reapplies(e Edit) bool {
	bySync := len(e.By) == 0 || slices.ContainsFunc(e.By, gitops.IsApplier)
	if !bySync || gitops.SyncOf(e.After.Fields) == (gitops.Sync{}) {
		return false
	}
	return slices.ContainsFunc(it.Edits, func(bad Edit) bool {
		return !bad.IsLater(it.request.Until) && bad.After.Fields != nil && nested.Same(it.view(bad.After.Fields), it.view(e.After.Fields))
	})
}

// onlySuspends reports whether an edit stays anyway, for the reason Suspended.
func (it *item) onlySuspends(e Edit) bool {
	if e.Event != writers.Changed || e.After.Fields == nil || e.Before.Fields == nil {
		return false
	}
	r := reversion{target: it.view(e.After.Fields)}
	for _, path := range gitops.Suspensions(it.resourceName(), e.After.Fields) {
		r.take(e.Before.Fields, path...)
	}
	return nested.Same(r.target, it.view(e.Before.Fields))
}
