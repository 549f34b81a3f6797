package decide

import (
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/kube/activity/writers"
	"github.com/keelson-io/keelson/internal/kube/apply"
	"github.com/keelson-io/keelson/internal/kube/change"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
)

func (e Edit) isOwn() bool {
	return slices.Contains(e.By, FieldManager) || slices.Contains(e.By, apply.FieldManager)
}

// reacts reports whether an edit is only a reaction to a change that goes back.
func (it *item) reacts(e Edit) bool {
	return slices.ContainsFunc(e.By, func(name string) bool { return slices.Contains(it.Reactors, name) })
}

// repeats reports whether an edit is that of an earlier run with the same target.
func (it *item) repeats(e Edit) bool {
	if !e.isOwn() || it.Then.Fields == nil || e.Before.Fields == nil || e.After.Fields == nil {
		return false
	}
	then := it.view(it.Then.Fields)
	return nested.Same(merge(then, it.view(e.Before.Fields), it.view(e.After.Fields)), then)
}

// retake also takes back what controllers have done to the fields that an earlier run had restored. to is the view of Then.
func (it *item) retake(r *reversion, to map[string]any) {
	var fields, annotations []change.Field
	for _, f := range change.Leaves(it.view(r.target), to) {
		switch run := it.answered(f, r.now); {
		case run == nil:
		case run.Before.Fields != nil, apply.Restores(it.Then.Fields, f):
			fields = append(fields, f)
		case f.Under("metadata", "annotations"):
			annotations = append(annotations, f)
		}
	}
	if apply.SetsValues(to, fields) {
		fields = append(fields, annotations...)
	}
	if len(fields) > 0 {
		r.target = change.Put(r.target, to, fields)
	}
}

// answered returns the edit with which a run has given a field its earlier value, if the next change was a reaction: it came
// promptly, or the field has the value again that the run took back. Otherwise it returns nil.
func (it *item) answered(f change.Field, now map[string]any) *Edit {
	has := func(s State) bool { return s.Fields != nil && nested.Same(f.In(s.Fields), f.After) }
	for i, run := range slices.Backward(it.Edits) {
		if !run.isOwn() || !has(run.After) || has(run.Before) {
			continue
		}
		next := slices.IndexFunc(it.Edits[i:], func(e Edit) bool { return !has(e.After) })
		if next < 0 {
			return nil
		}
		answer := it.Edits[i+next]
		back := run.Before.Fields != nil && nested.Same(f.In(run.Before.Fields), f.In(now))
		prompt := answer.Time.Sub(run.timeBefore(answer.Revision)) <= apply.Reaction
		if reacted := back || prompt; !reacted || it.reasonToLeave(answer.Event, answer.By) == Excluded {
			return nil
		}
		return &run
	}
	return nil
}

// creators returns the writers of a new object's creation, if they say who is in charge of it. An object that a
// controller has created again right after its deletion is still the one of its first creator.
func (it *item) creators() (by []string) {
	var deleted Edit
	for _, e := range it.Edits {
		again := by != nil && e.Time.Sub(deleted.Time) <= apply.Reaction
		switch {
		case e.Event == writers.Deleted:
			deleted = e
		case e.Event == writers.Created && (!again || it.reasonToLeave(e.Event, e.By) == ""):
			by = e.By
		}
	}
	if slices.Contains(by, apply.FieldManager) { // it restores the objects of controllers too
		return nil
	}
	return by
}

// findSuccessors notes the deleted Secrets and claims that their controller has replaced with others. Each replaces only one.
func (d *decider) findSuccessors() {
	taken := make(map[*node]bool)
	for _, it := range d.items {
		deleted := it.Is("Secret", "PersistentVolumeClaim") && it.Then.Fields != nil && !it.Now.exists()
		if !deleted || it.Named || d.includes(Controlled) || !model.IsOwned(it.Then.Fields) || d.wanted(it) {
			continue
		}
		for _, owner := range it.node.Owners {
			i := slices.IndexFunc(d.Graph.dependents[owner], func(n *node) bool {
				alike := n.Is(it.Resource.Kind) && n.entries == entriesOf(it.Then.Fields)
				return alike && n.created > d.Revision && !n.turnover && !taken[n]
			})
			if i >= 0 && it.successor == nil {
				it.successor = d.Graph.dependents[owner][i]
				taken[it.successor] = true
			}
		}
	}
}

// wanted reports whether a reverted object above a deleted one asks for it again: a value that returns occurs in that one.
func (d *decider) wanted(deleted *item) bool {
	words := model.Words(deleted.Then.Fields)
	return slices.ContainsFunc(d.above(deleted), func(above *item) bool {
		if above.step == nil || above.step.Action != Revert {
			return false
		}
		current := model.Words(above.orders(above.Now.Fields))
		for word := range model.Words(above.orders(above.step.Target)) {
			if !current[word] && (words[word] || slices.Contains(strings.Split(deleted.Name, "-"), word)) {
				return true
			}
		}
		return false
	})
}
