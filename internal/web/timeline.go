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

// timelineResult is the answer to a query.
type timelineResult struct {
	TimelineQuery
	Found   *Timeline // empty if there is a Problem
	Problem string
}

func (p *Page) readTimeline(ctx context.Context, q TimelineQuery) timelineResult {
	found, err := p.opt.History.Timeline(ctx, q)
	if err != nil {
		return timelineResult{q, new(Timeline), err.Error()}
	}
	return timelineResult{q, found, ""}
}

type timelineView struct {
	TimelineQuery
	Found   *Timeline
	Problem string
	Live    bool
	Writers []string
	Chart   *chart

	Operations listing[operationView]
	Warnings   listing[Warning]
	Routine    listing[Change]
	Paged      string // the page of operations that links keep
	OpenList   bool   // the reader is paging through Routine
}

type operationView struct {
	Operation
	Listed   listing[Change]
	OpenList bool // the reader is paging through Listed
	Selected bool // the plan is about this operation, or starts with it
}

// Link returns the address of the plan for a moment or operation. It keeps the filters, so the plan covers what the page shows.
func (v timelineView) Link(name string, value any) string {
	form := url.Values{"namespace": {v.Namespace}, "by": {v.By}, "since": {v.Since}, "until": {v.Until}}
	if v.Paged != "" {
		form.Set("operations", v.Paged)
	}
	if name == "" {
		return "changes?" + form.Encode()
	}
	form.Set(name, fmt.Sprint(value))
	return "changes?" + form.Encode() + "#undo"
}

// Without returns the address of the same plan without the filter "namespace" or "by".
func (v timelineView) Without(filter string) string {
	if filter == "by" {
		v.By = ""
	} else {
		v.Namespace = ""
	}
	v.Paged = ""
	switch {
	case v.At != "":
		return v.Link("at", v.At)
	case v.Operation != "":
		return v.Link("operation", v.Operation)
	}
	return v.Link("revision", v.Revision)
}

// before returns the last revision before an operation.
func before(op Operation) int64 { return cmp.Or(op.Unseen, op.Revision-1) }

func (p *Page) timeline(w http.ResponseWriter, r *http.Request) {
	get := func(name string) string { return strings.TrimSpace(r.URL.Query().Get(name)) }
	q := TimelineQuery{
		Namespace: get("namespace"), By: get("by"), Since: get("since"), Until: get("until"),
		At: get("at"), Revision: get("revision"), Operation: get("operation"), Zone: zoneOf(r).location,
	}
	page := p.newView("Changes", "timeline")
	v, code := p.viewTimeline(r, p.readTimeline(r.Context(), q), perPage), http.StatusOK
	if v.Problem != "" {
		code = http.StatusUnprocessableEntity
	}
	v.Paged = get("operations")
	page.Still, page.Query, page.Namespaces, page.Data = true, query{Namespace: v.Namespace}, p.index.Load().namespaces(v.Namespace), v
	p.render(w, r, code, page)
}

// viewTimeline returns the requested pages of a timeline's lists. A page has size operations.
func (p *Page) viewTimeline(r *http.Request, result timelineResult, size int) timelineView {
	found := result.Found
	v := timelineView{TimelineQuery: result.TimelineQuery, Found: found, Problem: result.Problem, Live: p.opt.Live}
	var (
		operations []operationView
		routine    []Change
	)
	for _, op := range found.Operations {
		operations = append(operations, operationView{Operation: op})
	}
	writers := make(map[string]bool)
	for _, a := range found.Activities {
		for name := range strings.FieldsFuncSeq(cmp.Or(a.By, "unknown"), func(r rune) bool { return strings.ContainsRune(",()", r) }) {
			writers[strings.TrimSpace(name)] = true
		}
		if a.Routine {
			a.Revision = 0 // the row stands for many versions, so it links to the newest
			routine = append(routine, a.Change)
		} else if found.Operations == nil {
			op := Operation{Change: a.Change, Details: a.Text, Objects: []Change{a.Change}}
			op.Text = a.Title()
			operations = append(operations, operationView{Operation: op})
		}
	}
	v.Writers, v.Chart = slices.Sorted(maps.Keys(writers)), chartOf(found, zoneOf(r).location)
	v.Warnings = pageOf(pager{r.URL, "warnings", shortPage}, reversed(found.Warnings))
	controllers := pager{r.URL, "controllers", size}
	v.Routine, v.OpenList = pageOf(controllers, routine), controllers.requested() > 0
	v.Operations = pageOf(pager{r.URL, "operations", size}, reversed(operations))
	for i := range v.Operations.Rows {
		op := &v.Operations.Rows[i]
		objects := pager{r.URL, fmt.Sprint("operation-", op.Revision), perPage}
		op.Listed, op.OpenList = pageOf(objects, op.Objects), objects.requested() > 0
		op.Selected = v.Operation == fmt.Sprint(op.Revision) || v.Revision == fmt.Sprint(before(op.Operation))
	}
	return v
}
