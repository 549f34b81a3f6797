package webdata

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/activity/operations"
	"github.com/keelson-io/keelson/internal/kube/activity/writers"
	"github.com/keelson-io/keelson/internal/kube/query"
	"github.com/keelson-io/keelson/internal/web"
)

// Timeline returns what keelson log --operations shows.
func Timeline(ctx context.Context, o *query.Store, s past.Selection, by writers.Names) (*web.Timeline, error) {
	var gaps query.GapLines
	gaps.Collect(&s)
	report, err := operations.Read(ctx, o, s, by)
	if err != nil {
		return nil, err
	}
	t := new(web.Timeline)
	for _, gap := range gaps {
		t.Gaps = append(t.Gaps, web.Change{After: query.ParseTime(gap.After), Until: query.ParseTime(gap.Until)})
	}
	for _, a := range report.Activities {
		c := rowOf(o, &a.LogLine, a.Describe(3))
		c.Routine = a.Routine
		t.Activities = append(t.Activities, web.Activity{Change: c, Times: a.Times})
	}
	for _, op := range report.Operations {
		t.Operations = append(t.Operations, operationOf(o, op))
	}
	warnings, err := operations.Warnings(ctx, o, s.Since, s.Until)
	for _, w := range warnings {
		t.Warnings = append(t.Warnings, web.Warning{
			Key: w.Key, Namespace: w.Namespace, Object: w.Object, Reason: w.Reason, Message: query.Shorten(w.Message, 300), Count: w.Count, First: w.First,
		})
	}
	return t, err
}

func operationOf(o *query.Store, op *operations.Operation) web.Operation {
	d := op.Describe()
	shown := web.Operation{Change: rowOf(o, op.Writes[0].LogLine, d.Headline), Details: firstFew(d.Details)}
	shown.By, shown.Deleted = d.User.String(), d.Deletes
	if o.Audit != nil {
		shown.By = cmp.Or(shown.By, "an unknown user")
	}
	for _, object := range op.Objects() {
		shown.Objects = append(shown.Objects, rowOf(o, object.LogLine, firstFew(object.Details())))
	}
	return shown
}

func firstFew(details []string) string {
	const most = 3
	if len(details) > most+1 {
		details = append(details[:most], fmt.Sprint(len(details)-most, " more"))
	}
	return strings.Join(details, "; ")
}

// rowOf describes a line whose value is not at hand.
func rowOf(o *query.Store, l *query.LogLine, text string) web.Change {
	w := writeOf(o, o.ParseKey(&past.Version{Key: []byte(l.Key()), Revision: l.Revision, Unseen: l.Since}))
	return withLine(w, l, text)
}

func withLine(w web.Write, l *query.LogLine, text string) web.Change {
	c := web.Change{Write: w, By: strings.Join(l.By, ", "), Text: text}
	c.At, c.After, c.Until = query.ParseTime(l.Time), query.ParseTime(l.After), query.ParseTime(l.Until)
	if l.User.Name != "" {
		c.By = writers.WithUser(l.User, l.By)
	}
	return c
}

// nameUsers adds the users of an audit log to changes.
func nameUsers(ctx context.Context, o *query.Store, changes []web.Change) error {
	var s past.Selection
	for _, c := range changes {
		if c.At.IsZero() {
			continue
		}
		if s.Ranges == nil || c.At.Before(s.Since) {
			s.Since = c.At
		}
		s.Ranges = append(s.Ranges, past.Key(c.Key))
	}
	if s.Ranges == nil {
		return nil
	}
	s.Since = s.Since.Add(-time.Minute) // for other writes that the same requests may have made
	users, err := o.Users(ctx, s)
	for i, c := range changes {
		if user := users[c.Revision]; user.Name != "" {
			changes[i].By = writers.WithUser(user, slices.DeleteFunc([]string{c.By}, func(name string) bool { return name == "" }))
		}
	}
	return err
}
