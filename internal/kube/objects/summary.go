package objects

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/pkg/past"
)

// Activity sums up changes to one object. The LogLine has the revision and time of the first, and their net effect.
type Activity struct {
	LogLine
	Changes  int64  `json:"changes"`
	LastTime string `json:"lastTime,omitempty"`
	Routine  bool   `json:"routine"` // controllers made them

	Key   string  `json:"-"`
	Times []int64 `json:"-"` // of the changes that have one, in Unix seconds
}

const (
	// busyChanges to one object mark a program as a controller, whatever its name.
	busyChanges = 20
	// maxFields limits the memory for an object whose fields keep changing their names.
	maxFields = 100
)

// Summarize is Log with a line for each object and person or pipeline, the oldest first. A line for
// each object that controllers have changed follows, the busiest first.
func (o *Store) Summarize(ctx context.Context, s past.Selection, withStatus bool, by Writers) (all []*Activity, stored bool, err error) {
	if len(o.Labels) == 0 { // a selector needs the values
		s.Pick = past.PickActivity
	}
	groups := make(map[[2]string]*Activity)
	stored, err = o.Log(ctx, s, withStatus, func(lines []*LogLine) error {
		for _, l := range lines {
			if l.Change == logOldest || len(by) > 0 && !by.Match(l.By...) {
				continue
			}
			id := [2]string{l.key, WriterText(l.By)}
			plain := !strings.HasPrefix(l.key, o.Prefix)
			if !l.IsEdit() && !plain || l.generated || l.Thinned > 0 || OnlyControllers(l.By) {
				id[1] = ""
			}
			if groups[id] == nil {
				groups[id] = &Activity{LogLine: *l, Key: l.key, Routine: id[1] == ""}
				groups[id].By, groups[id].Fields, groups[id].Thinned, groups[id].ThinnedUntil = nil, nil, 0, 0
			}
			groups[id].add(l)
		}
		return nil
	})
	for id, a := range groups {
		a.Routine = a.Routine || a.Changes >= busyChanges && !deployers.MatchString(id[1])
	}
	rank := func(a *Activity) int64 {
		if a.Routine {
			return -a.Changes
		}
		return math.MinInt64
	}
	return slices.SortedFunc(maps.Values(groups), func(a, b *Activity) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.Revision, b.Revision), cmp.Compare(a.Key, b.Key))
	}), stored, err
}

func (a *Activity) add(l *LogLine) {
	a.Changes += max(l.Thinned, 1)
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
	if a.Changes == 1 || a.Change == logDeleted && !a.Routine {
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
	changes := 0
	for _, a := range all[first+n:] {
		changes += int(a.Changes)
	}
	return all[:first+n], Count(changes, "more change", "more changes") + " by controllers to " + Count(len(all)-first-n, "object", "objects")
}
