package web

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
)

// History answers questions about the past.
type History interface {
	// Timeline returns the selected changes. It may be called concurrently, and the page shows its error.
	Timeline(ctx context.Context, q TimelineQuery) (*Timeline, error)
}

// TimelineQuery has the filters of the page of changes, as they were typed. Each may be empty.
type TimelineQuery struct {
	Namespace, By, Since, Until string
	At, Revision                string // one of them selects the moment to go back to
}

// Timeline has the changes in a period.
type Timeline struct {
	Activities []Activity

	Moment  time.Time // to go back to; zero if it is unknown
	Plan    string    // what an undo would do, or why it is not possible
	Command string    // empty if there is nothing to run
}

// Activity sums up changes to one object. Its revision and time are those of the first.
type Activity struct {
	Change
	Times []int64 // of each change, in Unix seconds
}

// The sizes of the page.
const (
	chartBars   = 80
	routineRows = 20
)

type timelineView struct {
	TimelineQuery
	Found          *Timeline
	Problem        string
	Writers        []string
	Edits, Routine []Change
	MoreEdits      int
	MoreRoutine    int
	Chart          *chart
}

// Link returns the address of this page with another moment, and in a namespace if none is selected.
func (v timelineView) Link(namespace, name string, moment any) string {
	form := url.Values{"namespace": {cmp.Or(v.Namespace, namespace)}, "by": {v.By}, "since": {v.Since}, "until": {v.Until}, name: {fmt.Sprint(moment)}}
	return "changes?" + form.Encode()
}

// Before is Link for the moment before a change.
func (v timelineView) Before(c Change) string {
	return v.Link(namespaceOf(c.Item), "revision", cmp.Or(c.Unseen, c.Revision-1))
}

func (p *Page) timeline(w http.ResponseWriter, r *http.Request) {
	get := func(name string) string { return strings.TrimSpace(r.URL.Query().Get(name)) }
	v, code := timelineView{TimelineQuery: TimelineQuery{get("namespace"), get("by"), get("since"), get("until"), get("at"), get("revision")}}, http.StatusOK
	found, err := p.opt.History.Timeline(r.Context(), v.TimelineQuery)
	if err != nil {
		found, v.Problem, code = new(Timeline), err.Error(), http.StatusUnprocessableEntity
	}
	writers := make(map[string]bool)
	for _, a := range found.Activities {
		for name := range strings.SplitSeq(cmp.Or(a.By, "unknown"), ", ") {
			writers[name] = true
		}
		if a.Routine {
			v.Routine = append(v.Routine, a.Change)
		} else {
			v.Edits = append(v.Edits, a.Change)
		}
	}
	slices.Reverse(v.Edits)
	v.MoreEdits, v.MoreRoutine = max(len(v.Edits)-maxChanges, 0), max(len(v.Routine)-routineRows, 0)
	v.Edits, v.Routine = v.Edits[:len(v.Edits)-v.MoreEdits], v.Routine[:len(v.Routine)-v.MoreRoutine]
	v.Found, v.Writers, v.Chart = found, slices.Sorted(maps.Keys(writers)), chartOf(found)
	p.render(w, code, view{Title: "Changes", Page: "timeline", Query: query{Namespace: v.Namespace}, Namespaces: p.index.Load().namespaces(v.Namespace), Data: v})
}

// chart counts changes over time. Edits and routine changes have separate scales, or edits would be invisible.
type chart struct {
	From, To               time.Time
	Bars                   []bar
	MostEdits, MostRoutine int64
}

type bar struct {
	After          time.Time // the last second before it
	Edits, Routine int64
	Undone         bool
}

// chartOf returns nil if no change has a time.
func chartOf(t *Timeline) *chart {
	from, to := int64(math.MaxInt64), int64(0)
	for _, a := range t.Activities {
		for _, at := range a.Times {
			from, to = min(from, at), max(to, at)
		}
	}
	if from > to {
		return nil
	}
	// The bars have fixed boundaries, so that they stay in place as time passes.
	width := int64(1)
	for to/width-from/width >= chartBars {
		width *= 2
	}
	from = min(from/width, to/width-chartBars/2) * width
	c := &chart{From: time.Unix(from, 0), To: time.Unix(to, 0), Bars: make([]bar, (to-from)/width+1)}
	for _, a := range t.Activities {
		for _, at := range a.Times {
			if b := &c.Bars[(at-from)/width]; a.Routine {
				b.Routine++
			} else {
				b.Edits++
			}
		}
	}
	for i := range c.Bars {
		b := &c.Bars[i]
		b.After = time.Unix(from+int64(i)*width-1, 0)
		b.Undone = !t.Moment.IsZero() && b.After.Unix()+width > t.Moment.Unix()
		c.MostEdits, c.MostRoutine = max(c.MostEdits, b.Edits), max(c.MostRoutine, b.Routine)
	}
	return c
}

// Height returns the height of a bar, of at most 40. A single change stays visible.
func (*chart) Height(n, most int64) int64 {
	if n == 0 {
		return 0
	}
	return 4 + 36*n/most
}
