package decide

import (
	"slices"

	"github.com/keelson-io/keelson/internal/kube/activity/writers"
)

// causeOf describes the edits that stay because of their writers, or else the others.
func (d *decider) causeOf(it *item, staying bool) Cause {
	c, event := Cause{Event: "changed"}, writers.Changed
	switch {
	case !it.Then.exists():
		c.Event, event = "created", writers.Created
	case it.going():
		c.Event, event = "deleted", writers.Deleted
	case it.Replaced():
		c.Event, event = "deleted and created again", writers.Created
	}
	edits := prefer(it.Edits, func(e Edit) bool { return e.Event == event })
	edits = prefer(edits, func(e Edit) bool { return (it.reasonToLeave(e.Event, e.By) != "") == staying })
	edits = prefer(edits, func(e Edit) bool { return staying || it.requested(e) })
	edits = prefer(edits, func(e Edit) bool { return !e.Before.Terminating() })
	for _, e := range slices.Backward(edits) {
		if !slices.Contains(c.Users, e.User) {
			c.Users = slices.Insert(c.Users, 0, e.User)
		}
		c.Time, c.By = e.Time, append(c.By, it.writersOf(e)...)
	}
	slices.Sort(c.By)
	c.By = slices.Compact(c.By)
	if it.Routine {
		return c
	}
	for _, name := range c.By {
		d.explain(it.evidence.Writer(name, it.subject))
	}
	if len(c.By) == 0 {
		v := it.evidence.Judge(it.subject, event, nil)
		c.Manager = v.Writer
		d.explain(v)
	} else if slices.ContainsFunc(edits, func(e Edit) bool { return len(it.writersOf(e)) == 0 }) {
		c.By = append(c.By, writers.Text(nil))
	}
	return c
}

// prefer returns the matching edits, or all if none matches.
func prefer(edits []Edit, matches func(Edit) bool) []Edit {
	if !slices.ContainsFunc(edits, matches) {
		return edits
	}
	return slices.DeleteFunc(slices.Clone(edits), func(e Edit) bool { return !matches(e) })
}

func (d *decider) explain(v writers.Verdict) {
	known := func(other writers.Verdict) bool { return other.Writer == v.Writer && other.Basis == v.Basis }
	if v.Writer+v.Where != "" && !slices.ContainsFunc(d.plan.Writers, known) {
		d.plan.Writers = append(d.plan.Writers, v)
	}
}
