package undelete

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/gitops"
	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/object"
	"github.com/keelson-io/keelson/internal/kube/query"
)

// Suspension describes a sync that returns suspended.
type Suspension struct {
	Title  string
	Text   string
	Resume []string // the arguments of kubectl
}

// suspend stops a sync that would apply another commit than the one that its objects come from. It would prune them again.
func (p *planner) suspend(ctx context.Context, c *candidate, e *query.Entry, made object.Object) {
	if p.Running || c.exists() || len(gitops.Suspensions(e.Group(), made.Fields)) > 0 {
		return
	}
	why := p.movedOn(ctx, e, nil)
	if why == "" {
		return
	}
	path, off := gitops.Suspension(e.Group())
	parent, name := nested.Map(made.Fields, path[:len(path)-1]...), path[len(path)-1]
	if parent == nil { // it has no spec, and so nothing to apply
		return
	}
	p.plan.Suspended = append(p.plan.Suspended, Suspension{
		Title: e.FullTitle(), Text: "returns suspended, because " + why,
		Resume: []string{"-n", e.Namespace, "patch", e.Title(), "--type=merge", "-p", gitops.Patch(path, parent[name])},
	})
	if parent[name] = off; off == nil {
		delete(parent, name)
	}
}

// movedOn says how the repository of a deleted sync is known to have changed; "" if it is not. below has the syncs that it applies.
func (p *planner) movedOn(ctx context.Context, sync *query.Entry, below []string) string {
	resource, fields := sync.Group(), sync.Object.Fields
	if gitops.ControllerOf(resource).Program == "" || slices.Contains(below, sync.Key) { // it applies no commits
		return ""
	}
	applied := gitops.ProgressOf(resource, fields).Commit
	link := gitops.SyncOf(fields).Link
	source, parent := p.inputOf(ctx, gitops.SourceOf(fields)), p.inputOf(ctx, link)
	newest := cmp.Or(gitops.Fetched(source.Object.Fields), applied)
	err := cmp.Or(source.Err, parent.Err)
	if p.pastVersion() && err == nil { // undo restores the last status
		var then *query.Entry
		if then, err = p.read(ctx, sync.Key, p.Revision); then != nil {
			applied = gitops.ProgressOf(resource, then.Object.Fields).Commit
		}
	}
	above := gitops.ProgressOf(link.Resource, parent.Object.Fields).Commit
	switch {
	case err != nil:
		return "its current commit is unknown: " + escape(err.Error())
	case newest != applied:
		return "its repository has moved on to " + escape(newest)
	case parent.deleted:
		return p.movedOn(ctx, &parent.Entry, append(below, sync.Key))
	case above != "" && gitops.Dropped(link.Resource, parent.Object.Fields, fields):
		return "the commit " + escape(above) + " of " + parent.FullTitle() + " no longer has it"
	}
	return ""
}

// input is a source or a sync on which another sync depends. It has no fields if it is unknown.
type input struct {
	query.Entry
	deleted bool // and restored by this plan
}

func (p *planner) inputOf(ctx context.Context, link gitops.Link) input {
	in, known := p.inputs[link]
	if known || link.Name == "" {
		return in
	}
	plural, group, _ := strings.Cut(link.Resource, ".")
	s := past.Selection{Ranges: p.under(group + "/" + plural + "/"), Match: func(key []byte) bool {
		e := p.parse(string(key))
		return e.Group() == link.Resource && e.Name == link.Name && cmp.Or(link.Namespace, e.Namespace) == e.Namespace
	}}
	err := p.Live(ctx, s, 0, func(v *past.Version) error {
		in.Entry = *p.Peek(v)
		return nil
	})
	in.Err = cmp.Or(err, in.Err)
	if in.Key == "" && err == nil {
		for _, key := range slices.Sorted(maps.Keys(p.byKey)) {
			if s.Match([]byte(key)) {
				in = input{*p.decode(p.byKey[key]), true}
			}
		}
	}
	p.inputs[link] = in
	return in
}
