package web

import (
	"cmp"
	"context"
	"fmt"
	"maps"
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
	Operation                   string // or else the revision of the one operation to take back

	Zone *time.Location // the reader's; nil means UTC
}

// Timeline has the changes in a period.
type Timeline struct {
	Activities []Activity
	Operations []Operation // the oldest first; if nil, each activity that is not routine counts as one
	Warnings   []Warning   // the oldest first
	Gaps       []Change    // of the history; they have only After and Until

	Moment  time.Time // to go back to; zero if it is unknown
	Plan    string    // what an undo would do, or why it is not possible
	Command string    // empty if there is nothing to run

	Lines        [][]Span // they continue Plan
	OneOperation bool     // the plan keeps the other changes since Moment
}

// Span is a part of a line in a plan.
type Span struct {
	// Style is empty, old, new or dim. That of a line's first part is heading, remark, field, note, or the action of a step.
	Style string
	Text  string
}

// Operation is one command of a person or pipeline. Its revision and time are those of its first write,
// and Deleted is set if it has deleted any object.
type Operation struct {
	Change
	Details string
	Objects []Change
}

// Warning sums up similar Warning Events. Key, Object and Message are those of one.
type Warning struct {
	Key, Namespace, Object, Reason, Message string
	Count                                   int64
	First                                   time.Time
}

// Activity sums up changes to one object. Its revision and time are those of the first.
type Activity struct {
	Change
	Times []int64 // of each change, in Unix seconds
}

const routineRows = 20

type timelineView struct {
	TimelineQuery
	Live    bool
	Found   *Timeline
	Problem string
	Writers []string
	Chart   *chart

	Operations []Operation
	Warnings   []Warning
	Routine    []Change

	MoreOperations, MoreWarnings, MoreRoutine int
}

// Link returns the address of this page with another moment, and in a namespace if none is selected.
func (v timelineView) Link(namespace, name string, moment any) string {
	form := url.Values{"namespace": {cmp.Or(v.Namespace, namespace)}, "by": {v.By}, "since": {v.Since}, "until": {v.Until}, name: {fmt.Sprint(moment)}}
	return "changes?" + form.Encode()
}

// Before is Link for the moment before an operation.
func (v timelineView) Before(op Operation) string {
	namespace := namespaceOf(op.Item)
	if slices.ContainsFunc(op.Objects, func(c Change) bool { return namespaceOf(c.Item) != namespace }) {
		namespace = ""
	}
	return v.Link(namespace, "revision", cmp.Or(op.Unseen, op.Revision-1))
}

// Listed returns as many objects of an operation as the page shows.
func (timelineView) Listed(op Operation) []Change { return op.Objects[:min(len(op.Objects), perPage)] }

func (p *Page) timeline(w http.ResponseWriter, r *http.Request) {
	get := func(name string) string { return strings.TrimSpace(r.URL.Query().Get(name)) }
	q := TimelineQuery{get("namespace"), get("by"), get("since"), get("until"), get("at"), get("revision"), get("operation"), zoneOf(r).location}
	v, code := p.readTimeline(r.Context(), q, maxChanges), http.StatusOK
	if v.Problem != "" {
		code = http.StatusUnprocessableEntity
	}
	v.Chart = chartOf(v.Found, q.Zone)
	p.render(w, r, code, view{Title: "Changes", Page: "timeline", Query: query{Namespace: v.Namespace}, Namespaces: p.index.Load().namespaces(v.Namespace), Data: v})
}

// readTimeline returns a view with at most this many operations, and without a chart.
func (p *Page) readTimeline(ctx context.Context, q TimelineQuery, rows int) timelineView {
	found, err := p.opt.History.Timeline(ctx, q)
	if err != nil {
		return timelineView{TimelineQuery: q, Found: new(Timeline), Problem: err.Error()}
	}
	v := timelineView{TimelineQuery: q, Live: p.opt.Live, Found: found, Operations: found.Operations}
	writers := make(map[string]bool)
	for _, a := range found.Activities {
		for name := range strings.FieldsFuncSeq(cmp.Or(a.By, "unknown"), func(r rune) bool { return strings.ContainsRune(",()", r) }) {
			writers[strings.TrimSpace(name)] = true
		}
		if a.Routine {
			v.Routine = append(v.Routine, a.Change)
		} else if found.Operations == nil {
			op := Operation{Change: a.Change, Details: a.Text, Objects: []Change{a.Change}}
			op.Text = a.Title()
			v.Operations = append(v.Operations, op)
		}
	}
	v.Writers, v.MoreRoutine = slices.Sorted(maps.Keys(writers)), max(len(v.Routine)-routineRows, 0)
	v.Routine = v.Routine[:len(v.Routine)-v.MoreRoutine]
	v.Operations, v.MoreOperations = newest(v.Operations, rows)
	v.Warnings, v.MoreWarnings = newest(found.Warnings, rows/2)
	return v
}

// newest returns the last n items in reverse order, and the number of the others.
func newest[T any](all []T, n int) (_ []T, others int) {
	others = max(len(all)-n, 0)
	all = slices.Clone(all[others:])
	slices.Reverse(all)
	return all, others
}
