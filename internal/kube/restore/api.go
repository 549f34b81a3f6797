package restore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/base/nested"
	"github.com/keelson-io/keelson/internal/kube/client"
)

const (
	fieldManager = "keelson-undelete"

	// waitTimeout limits each wait for the control plane.
	waitTimeout = time.Minute
)

var (
	errNotServed = errors.New("the API server does not serve")
	errUnknown   = errors.New("outcome unknown")

	errNamespacedOwner = errors.New("a cluster-scoped object cannot have a namespaced owner")
)

// resource is what discovery says about a kind.
type resource struct {
	base, name         string
	namespaced, status bool
}

// path returns the path of an object, or without a name, of its collection.
func (r resource) path(namespace, name string) string {
	path := r.base
	if r.namespaced {
		path += "/namespaces/" + url.PathEscape(namespace)
	}
	return strings.TrimSuffix(path+"/"+r.name+"/"+url.PathEscape(name), "/")
}

// find looks up a kind in discovery.
func (r *restorer) find(ctx context.Context, apiVersion, kind string) (resource, error) {
	if found, ok := r.resources[apiVersion+" "+kind]; ok {
		return found, nil
	}
	base := "/api/" + url.PathEscape(apiVersion)
	if group, version, ok := strings.Cut(apiVersion, "/"); ok {
		base = "/apis/" + url.PathEscape(group) + "/" + url.PathEscape(version)
	}
	list, err := r.get(ctx, base)
	if err != nil {
		return resource{}, err
	}
	all := nested.List(list, "resources")
	for _, item := range all {
		name, served := nested.String(item, "name"), nested.String(item, "kind")
		// The garbage collector also follows an owner reference with a lower-case kind.
		if (kind == served || kind == strings.ToLower(served)) && !strings.Contains(name, "/") {
			status := slices.ContainsFunc(all, func(sub any) bool { return nested.String(sub, "name") == name+"/status" })
			found := resource{base: base, name: name, namespaced: nested.Get[bool](item, "namespaced"), status: status}
			r.resources[apiVersion+" "+kind] = found
			return found, nil
		}
	}
	return resource{}, fmt.Errorf("%w %s in %s", errNotServed, kind, apiVersion)
}

// findAnyVersion looks up the kind of an owner reference. If its version is not served, it
// changes the reference to one that is, or the garbage collector could not follow it.
func (r *restorer) findAnyVersion(ctx context.Context, ref map[string]any) (resource, error) {
	apiVersion, kind := nested.String(ref, "apiVersion"), nested.String(ref, "kind")
	found, err := r.find(ctx, apiVersion, kind)
	group, _, grouped := strings.Cut(apiVersion, "/")
	if !grouped || !errors.Is(err, errNotServed) {
		return found, err
	}
	served, groupErr := r.get(ctx, "/apis/"+url.PathEscape(group))
	if groupErr != nil {
		return found, groupErr
	}
	for _, version := range nested.List(served, "versions") {
		ref["apiVersion"] = nested.String(version, "groupVersion")
		if found, err = r.find(ctx, nested.String(version, "groupVersion"), kind); !errors.Is(err, errNotServed) {
			break
		}
	}
	return found, err
}

// retry calls try until it succeeds, fails for good, or waitTimeout has passed.
func retry(ctx context.Context, temporary func(error) bool, try func() error) error {
	deadline := time.Now().Add(waitTimeout)
	for pause := 20 * time.Millisecond; ; pause = min(2*pause, time.Second) {
		err := try()
		if err == nil || !temporary(err) || time.Now().After(deadline) {
			return err
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return err
		}
	}
}

// do sends a request, and repeats it while the server sheds load.
func (r *restorer) do(ctx context.Context, method, path string, body any) (answer map[string]any, err error) {
	err = retry(ctx, func(err error) bool { return client.Code(err) == http.StatusTooManyRequests }, func() (err error) {
		answer, err = r.client.Do(ctx, method, path, body)
		return err
	})
	return answer, err
}

// get returns an object, or nil if it does not exist.
func (r *restorer) get(ctx context.Context, path string) (map[string]any, error) {
	found, err := r.do(ctx, http.MethodGet, path, nil)
	if client.Code(err) == http.StatusNotFound {
		err = nil
	}
	return found, err
}

// write sends a change. Every change goes through it, so that a dry run makes none.
func (r *restorer) write(ctx context.Context, method, path string, body any) (map[string]any, error) {
	path += "?fieldManager=" + fieldManager
	if r.dryRun {
		path += "&dryRun=All"
	}
	answer, err := r.do(ctx, method, path, body)
	if r.dropped, r.warnings = nil, nil; err == nil {
		r.dropped, r.warnings = r.client.Dropped, r.client.Warnings
	}
	// A webhook that cannot be reached is the one server error that is known to precede the write.
	unsure := client.Code(err) >= http.StatusInternalServerError && !strings.Contains(err.Error(), "failed calling webhook")
	if !r.dryRun && (unsure || errors.Is(err, client.ErrNoAnswer)) {
		err = fmt.Errorf("%w: %w", errUnknown, err)
	}
	return answer, err
}

// update applies the merge patch that change derives from o.current, and starts over if the
// object has changed meanwhile. A nil patch means that there is nothing to do.
func (r *restorer) update(ctx context.Context, o *Object, subresource string, change func() map[string]any) (changed bool, err error) {
	err = retry(ctx, func(err error) bool { return client.Code(err) == http.StatusConflict }, func() error {
		patch := change()
		if changed = patch != nil; !changed || r.dryRun && o.created {
			return nil
		}
		if patch["metadata"] == nil {
			patch["metadata"] = make(map[string]any)
		}
		nested.Map(patch, "metadata")["resourceVersion"] = nested.String(o.current, "metadata", "resourceVersion")
		var body any = patch
		if status := patch["status"]; status != nil { // a merge patch would drop its nulls
			text, err := client.Marshal([]map[string]any{
				{"op": "replace", "path": "/metadata/resourceVersion", "value": nested.String(patch, "metadata", "resourceVersion")},
				{"op": "add", "path": "/status", "value": status},
			})
			if err != nil {
				return err
			}
			body = json.RawMessage(text)
		}
		updated, err := r.write(ctx, http.MethodPatch, o.path()+subresource, body)
		if client.Code(err) == http.StatusConflict {
			var readErr error
			if updated, readErr = r.do(ctx, http.MethodGet, o.path(), nil); readErr != nil {
				return readErr
			}
			if uidOf(updated) != uidOf(o.current) {
				return errors.New("the object has been replaced")
			}
		}
		if updated != nil {
			o.current = updated
		}
		return err
	})
	return changed, err
}
