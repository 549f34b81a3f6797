package apply

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/kube/client"
	"github.com/keelson-io/keelson/internal/kube/gitops"
	"github.com/keelson-io/keelson/internal/kube/nested"
)

// propagation is how long a controller gets to notice that a request is gone. It watches requests and Secrets separately.
const propagation = 200 * time.Millisecond

// threat is what makes an issuer replace the key in a Secret: its object's condition, or a request that was answered with another key.
type threat struct {
	Difference
	removal string // for a report
	remove  func() error
}

// stage says whether a Secret already has the key that is protected.
type stage bool

const beforeWrite, afterWrite stage = false, true

// threats returns those to a version of a Secret, the requests first. It sees none if the user may not read the issuer's objects.
// Before the write, the issuer would only set the condition again. After it, an outdated request shows in the condition.
func (r *API) threats(ctx context.Context, secret map[string]any, when stage) (all []threat, err error) {
	issuer, name := gitops.IssuerOf(secret)
	if issuer == nil {
		return nil, nil
	}
	namespace := nested.String(secret, "metadata", "namespace")
	owners, owner, err := r.peek(ctx, issuer.APIVersion, issuer.Kind, namespace, name)
	pending, scheduled := issuer.Pending(owner)
	if owner == nil || when == afterWrite && !pending {
		return nil, err
	}
	requests, list, err := r.peek(ctx, issuer.APIVersion, issuer.RequestKind, namespace, "")
	if err != nil {
		return nil, err
	}
	spared := func(of resource, fields map[string]any) bool {
		return r.Spares != nil && r.Spares(path.Dir(issuer.APIVersion)+"/"+of.name, fields)
	}
	const replaces = " is about to replace its key, because "
	for _, item := range nested.List(list, "items") {
		request, name := nested.Map(item), nested.String(item, "metadata", "name")
		if title := titleOf(request, name); issuer.Outdates(request, owner, secret) && !deleting(request) {
			all = append(all, threat{
				Difference{issuer.Name + replaces + title + " exists", spared(requests, request)}, title + " deleted",
				func() error { return r.Delete(ctx, requests.path(namespace, name), request, false) },
			})
		}
	}
	if when == beforeWrite {
		return all, nil
	}
	title := titleOf(owner, name)
	owner["status"] = issuer.Idle(owner)
	return append(all, threat{
		Difference{issuer.Name + replaces + title + " is " + issuer.Condition, scheduled || spared(owners, owner)},
		"the condition " + issuer.Condition + " of " + title + " removed",
		func() error {
			_, err := r.Write(ctx, http.MethodPut, owners.path(namespace, name)+"/status", owner)
			return err
		},
	}), nil
}

// peek returns an object, or without a name its collection. It returns nil if the kind is not served, or the user may not read it.
func (r *API) peek(ctx context.Context, apiVersion, kind, namespace, name string) (found resource, fields map[string]any, err error) {
	if found, err = r.find(ctx, apiVersion, kind); err == nil {
		fields, err = r.get(ctx, found.path(namespace, name))
	}
	if errors.Is(err, errNotServed) || client.Code(err) == http.StatusForbidden {
		err = nil
	}
	return found, fields, err
}

// protectKey removes the threats to a Secret, except those that stay, and returns what it has done.
func (r *API) protectKey(ctx context.Context, secret map[string]any, when stage) (done []string, err error) {
	outdated := func(err error) bool {
		return slices.Contains([]int{http.StatusConflict, http.StatusNotFound}, client.Code(err))
	}
	err = retry(ctx, outdated, func() error {
		threats, err := r.threats(ctx, secret, when)
		for _, t := range threats {
			if t.Stays {
				continue
			}
			if err := t.remove(); err != nil {
				return fmt.Errorf("%s: %w", t.Text, err)
			}
			done = append(done, t.removal)
		}
		return err
	})
	return done, err
}

// hasKey reports whether the goal concerns the values of an issuer's Secret.
func (g *Goal) hasKey() bool {
	issuer, _ := gitops.IssuerOf(g.want)
	return issuer != nil && !g.marksOnly
}

// Prepare precedes a write of Next's result. The issuer must not find the earlier key beside the request for a later one.
func (g *Goal) Prepare(ctx context.Context, api *API) error {
	if !g.hasKey() {
		return nil
	}
	done, err := api.protectKey(ctx, g.want, beforeWrite)
	if len(done) > 0 && !api.dryRun {
		jobs.Sleep(ctx, propagation)
	}
	return err
}

// Protect removes the threats to the key of a goal, once its Secret has that key.
func (g *Goal) Protect(ctx context.Context, api *API) (err error) {
	if g.hasKey() {
		_, err = api.protectKey(ctx, g.want, afterWrite)
	}
	return err
}

// completeKey removes the threats to a Secret that has the restored values.
func (r *restorer) completeKey(ctx context.Context, o *Object) error {
	if !o.created && ReplacesValues(o.Manifest, o.current) {
		return nil
	}
	done, err := r.protectKey(ctx, o.Manifest, afterWrite)
	for _, text := range done {
		o.Enforced = true
		r.did(o, Done, "protected, with "+text)
	}
	return err
}
