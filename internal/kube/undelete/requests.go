package undelete

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/gitops"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/query"
)

// request is an existing object from which a controller fills a Secret.
type request struct {
	title, namespace string
	created          int64
	fields           map[string]any // only its metadata
}

// leaveToUndo warns of a Secret whose key a newer request is about to replace, and reports whether it is left out.
// Undelete deletes nothing, and undo deletes the request only while the key is missing, so Apply must not restore it first.
func (p *planner) leaveToUndo(ctx context.Context, c *candidate, e *query.Entry) bool {
	resource := gitops.RequestsFor(e.Object.Fields)
	if c.resource.Kind != "Secret" || resource == "" || !p.InUse || c.exists() || len(p.Chosen) > 0 { // undo has its own plan
		return false
	}
	controller := gitops.ControllerOf(resource)
	requests := p.requestsOf(ctx, resource)
	i := slices.IndexFunc(requests, func(r request) bool {
		newer := r.namespace == c.namespace && r.created > c.revision
		return newer && controller.Rejects(r.fields, e.Object.Fields, nil) && !p.abandoned(r)
	})
	if i < 0 {
		return false
	}
	if now, _ := p.read(ctx, c.key, 0); now != nil { // a past version, which Apply does not write
		return false
	}
	why := fmt.Sprintf("%s replaces its key as long as %s exists; to delete that request and restore the Secret, run %s",
		controller.Name, requests[i].title, undoCommand(c, e))
	if !p.Apply {
		p.warnf("%s will not last, because %s", e.FullTitle(), why)
		return false
	}
	p.plan.Lost = append(p.plan.Lost, e.FullTitle()+" cannot return, because "+why)
	p.skip(reissued, e)
	p.refuse(c, e)
	return true
}

// abandoned reports whether a request has no owner but those to restore. A restored owner ignores it, and needs its Secret.
func (p *planner) abandoned(r request) bool {
	return !slices.ContainsFunc(model.Owners(r.fields), func(ref any) bool {
		return !slices.ContainsFunc(p.candidates, func(c *candidate) bool { return c.uid == nested.String(ref, "uid") })
	})
}

// requestsOf reads the requests of a resource, once for each plan.
func (p *planner) requestsOf(ctx context.Context, resource string) []request {
	all, known := p.requests[resource]
	if known {
		return all
	}
	plural, group, _ := strings.Cut(resource, ".")
	err := p.Live(ctx, past.Selection{Ranges: p.under(group + "/" + plural + "/")}, 0, func(v *past.Version) error {
		if e := p.Peek(v); !deleting(e.Object) {
			all = append(all, request{e.FullTitle(), e.Namespace, v.Created, map[string]any{"metadata": e.Object.Fields["metadata"]}})
		}
		return nil
	})
	if err != nil {
		p.warnUnknown("whether "+gitops.ControllerOf(resource).Name+" is issuing new keys", err)
	}
	p.requests[resource] = all
	return all
}
