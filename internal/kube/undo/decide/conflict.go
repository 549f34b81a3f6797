package decide

import (
	"fmt"
	"slices"

	"github.com/keelson-io/keelson/internal/kube/activity/writers"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
)

// findConflict handles the edits that other people have made after the first requested one.
func (it *item) findConflict() {
	first := slices.IndexFunc(it.Edits, func(e Edit) bool {
		ofIncident := it.requested(e) || it.reacts(e) || it.repeats(e) || e.Before.Terminating()
		return !ofIncident && it.reasonToLeave(e.Event, it.writersOf(e)) == ""
	})
	if first < 0 || it.keepLater(it.Edits[first:]) {
		return
	}
	others := slices.DeleteFunc(slices.Clone(it.Edits[first:]), it.requested)
	e := prefer(others, func(e Edit) bool { return !it.commutes(others[0].Before, e.After) })[0]
	it.obstacle = fmt.Sprintf("conflict with a later change by %s at revision %d (%s)", writers.WithUser(e.User, it.writersOf(e)), e.Revision, e.Text)
}

// keepLater adds later edits to the state to go back to. It fails if they have changed the same field or list as the requested ones.
func (it *item) keepLater(later []Edit) bool {
	between := later[0].Before
	switch {
	case slices.ContainsFunc(later, it.requested), it.Moved():
		return false
	case between.Fields == nil || it.Now.Fields == nil:
		return !between.exists() && !it.Now.exists()
	}
	from, to := it.view(between.Fields), it.view(it.Now.Fields)
	if nested.Same(from, to) { // they were undone
		return true
	}
	if !it.commutes(between, it.Now) {
		return false
	}
	fields := Path{"metadata", model.ManagersField}.replace(merge(it.Then.Fields, from, to), it.managersWith(later))
	it.Then.Fields = nested.Map(fields)
	return true
}

// commutes reports whether the changes up to one version of an object are independent of those from there to a later one.
func (it *item) commutes(between, later State) bool {
	if it.Then.Fields == nil || later.Fields == nil || model.UID(between.Fields) != model.UID(later.Fields) {
		return false
	}
	then, from, to := it.view(it.Then.Fields), it.view(between.Fields), it.view(later.Fields)
	return nested.Same(merge(then, from, to), merge(to, from, then))
}

// managersWith returns the earlier managedFields, with the current entries of those who have made the later edits.
func (it *item) managersWith(later []Edit) []any {
	isLater := func(entry any) bool {
		name := model.Manager(entry)
		return name != FieldManager && slices.ContainsFunc(later, func(e Edit) bool { return slices.Equal(e.By, []string{name}) })
	}
	entries := slices.DeleteFunc(slices.Clone(model.Entries(it.Then.Fields)), isLater)
	for _, entry := range model.Entries(it.Now.Fields) {
		if isLater(entry) {
			entries = append(entries, entry)
		}
	}
	return entries
}
