package query

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/activity/audit"
	"github.com/keelson-io/keelson/internal/kube/activity/writers"
)

// Activity sums up changes to one object. The LogLine has the revision and time of the first, and their net effect.
type Activity struct {
	LogLine
	Changes  int64  `json:"changes"`
	LastTime string `json:"lastTime,omitempty"`
	Routine  bool   `json:"routine"` // controllers made them

	Times []int64 `json:"-"` // of the changes that have one, in Unix seconds
}

const (
	// A bad deployment must not share its line with the good one before it, unless there are many.
	pauseSeconds = 5
	maxBursts    = 5
	// maxFields limits the memory for an object whose fields keep changing their names.
	maxFields = 100
)

// Summary sums up a log by object.
type Summary struct {
	// OnEdit, if set, receives each change that a person or pipeline may have made, whoever was selected.
	OnEdit func(*LogLine)
	// OnRoutine, if set, receives the other changes.
	OnRoutine func(*LogLine)

	inquiry *Inquiry
	by      writers.Names
	groups  map[[2]string]*group // by key and writer
}

// NewSummary returns an empty summary of the changes of some writers, or of all.
func (o *Store) NewSummary(by writers.Names) *Summary {
	return &Summary{inquiry: o.NewInquiry(), by: by, groups: make(map[[2]string]*group)}
}

// ByController judges a line. The verdict is final once Read has returned.
func (m *Summary) ByController(l *LogLine) bool {
	if l.User.IsHuman() && l.effect() == audit.Deleted { // even of a controller's pod, which undo leaves to that controller
		return false
	}
	return m.inquiry.Judge(l.subject, l.Event(), l.By).Role() == writers.Controller
}

func (m *Summary) add(l *LogLine) {
	if l.Change == logOldest {
		return
	}
	id, plain := [2]string{l.key}, !strings.HasPrefix(l.key, m.inquiry.store.Prefix)
	if (l.IsEdit() || plain) && l.Thinned == 0 && !m.ByController(l) {
		id[1] = writers.WithUser(l.User, l.By)
		m.inquiry.Ask(l.subject, l.Event(), l.By)
		if m.OnEdit != nil {
			m.OnEdit(l)
		}
	} else if m.OnRoutine != nil && l.Thinned == 0 {
		m.OnRoutine(l)
	}
	if !l.IsBy(m.by) {
		return
	}
	if m.groups[id] == nil {
		m.groups[id] = &group{whole: newActivity(l, id[1] == "")}
	}
	m.groups[id].add(l)
}

// Read is Store.Log with a line for each burst of changes by a person or pipeline to an object, the oldest first. A line for
// each object that controllers have changed follows, the busiest first.
func (m *Summary) Read(ctx context.Context, s past.Selection, withStatus bool) (all []*Activity, stored bool, err error) {
	o := m.inquiry.store
	if len(o.Labels) == 0 { // a selector needs the values
		s.Pick = past.PickActivity
	}
	stored, err = o.Log(ctx, s, withStatus, func(lines []*LogLine) error {
		for _, l := range lines {
			m.add(l)
		}
		return nil
	})
	if err == nil {
		err = m.inquiry.Run(ctx)
	}
	for _, g := range m.groups {
		g.whole.Routine = !slices.ContainsFunc(g.samples, func(l *LogLine) bool { return !m.ByController(l) })
		if g.whole.Routine || len(g.bursts) > maxBursts {
			all = append(all, g.whole)
		} else {
			all = append(all, g.bursts...)
		}
	}
	rank := func(a *Activity) int64 {
		if a.Routine {
			return -a.Changes
		}
		return math.MinInt64
	}
	slices.SortFunc(all, func(a, b *Activity) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.Revision, b.Revision), cmp.Compare(a.key, b.key))
	})
	return all, stored, err
}

// group has the changes of one writer, or of all controllers, to one object.
type group struct {
	whole   *Activity
	bursts  []*Activity // the same changes, split at pauses
	samples []*LogLine  // one of each event, to judge when the evidence is complete
}

func (g *group) add(l *LogLine) {
	g.whole.add(l)
	if g.whole.Routine {
		return
	}
	if !slices.ContainsFunc(g.samples, func(other *LogLine) bool { return other.Event() == l.Event() }) {
		g.samples = append(g.samples, l)
	}
	if len(g.bursts) > maxBursts {
		return
	}
	if g.bursts == nil || g.endsBurst(l) {
		g.bursts = append(g.bursts, newActivity(l, false))
	}
	g.bursts[len(g.bursts)-1].add(l)
}

// endsBurst reports whether the newest change follows a pause, or would mix edits with a creation or deletion.
func (g *group) endsBurst(l *LogLine) bool {
	times, n, last := g.whole.Times, len(g.whole.Times), g.bursts[len(g.bursts)-1].Change
	paused := n > 1 && times[n-1]-times[n-2] > pauseSeconds
	return last != logDeleting && (paused || (l.Change == logChanged) != (last == logChanged))
}

func newActivity(first *LogLine, routine bool) *Activity {
	a := &Activity{LogLine: *first, Routine: routine}
	a.By, a.Fields, a.Thinned, a.ThinnedUntil = nil, nil, 0, 0
	return a
}

func (a *Activity) add(l *LogLine) {
	a.Changes += max(l.Thinned, 1)
	if l.User != a.User {
		a.User = audit.User{}
	}
	if at, err := time.Parse(time.RFC3339, l.Time); err == nil {
		a.LastTime, a.Times = l.Time, append(a.Times, at.Unix())
	}
	for _, name := range l.By {
		if !slices.Contains(a.By, name) {
			a.By = append(a.By, name)
		}
	}
	switch {
	case l.Change == logDeleted && strings.HasPrefix(a.Change, logCreated):
		a.Change, a.Fields = logCreated+" and "+logDeleted, nil
	case l.Change == logCreated && strings.Contains(a.Change, logDeleted):
		a.Change, a.Fields = logDeleted+" and "+logCreated+" again", nil
	case l.Change == logDeleted, l.Change == logCreated, l.Change == logDeleting && a.Change == logChanged:
		a.Change, a.Fields = l.Change, nil
	case l.Change == logChanged && (a.Change == logChanged || !a.Routine):
		for _, f := range l.Fields {
			if f.Path != LastAppliedPath {
				a.addField(f)
			}
		}
	}
}

func (a *Activity) addField(f logField) {
	if InStatus(f.Path) {
		f.Path = "status"
	}
	if a.Routine || f.Path == "status" {
		f.Before, f.After = nil, nil
	}
	if i := slices.IndexFunc(a.Fields, func(old logField) bool { return old.Path == f.Path }); i >= 0 {
		a.Fields[i].After = f.After
	} else if len(a.Fields) < maxFields {
		a.Fields = append(a.Fields, f)
	}
}

// Describe is LogLine.Describe with the number of changes.
func (a *Activity) Describe(most int) string {
	if a.Changes == 1 {
		return a.LogLine.Describe(most)
	}
	return fmt.Sprintf("%d changes: %s", a.Changes, a.LogLine.Describe(most))
}

// Abridge keeps at most n routine lines of a summary, and describes the others, if there are any.
func Abridge(all []*Activity, n int) (kept []*Activity, rest string) {
	first := slices.IndexFunc(all, func(a *Activity) bool { return a.Routine })
	if first < 0 || first+n >= len(all) {
		return all, ""
	}
	changes, objects := 0, make(map[[2]string]bool)
	for _, a := range all[first+n:] {
		changes += int(a.Changes)
		objects[[2]string{a.Namespace, a.Name}] = true
	}
	return all[:first+n], Count(changes, "more change", "more changes") + " by controllers to " + Count(len(objects), "object", "objects")
}
