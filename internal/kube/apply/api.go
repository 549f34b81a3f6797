package apply

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/kube/client"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/object"
)

const (
	// FieldManager marks the objects that Run creates.
	FieldManager = "keelson-undelete"

	// waitTimeout limits each wait for the control plane.
	waitTimeout = time.Minute
)

var (
	errNotServed = errors.New("the API server does not serve")
	// ErrUnknown means that a write may or may not have taken effect.
	ErrUnknown = errors.New("outcome unknown")

	errNamespacedOwner = errors.New("a cluster-scoped object cannot have a namespaced owner")
)

// API reads and writes objects of any kind. It is used by one goroutine.
type API struct {
	// Await, unless it is nil, gets the error of each request. It may wait, and reports whether to send the request again.
	Await func(error) bool
	// Spares, unless it is nil, reports whether the user has asked to leave an object of a GROUP/RESOURCE alone.
	Spares func(resource string, fields map[string]any) bool

	client  *client.Client
	manager string
	dryRun  bool

	resources map[string]resource // by apiVersion and kind
	writes    int
	dropped   []string // the fields that the last write lost, until they are reported
	warnings  []string // of the last write, until they are reported
}

// NewAPI returns an API that writes as a field manager. With dryRun, the API server validates but stores nothing.
func NewAPI(client *client.Client, manager string, dryRun bool) *API {
	return &API{client: client, manager: manager, dryRun: dryRun, resources: make(map[string]resource)}
}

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
func (r *API) find(ctx context.Context, apiVersion, kind string) (resource, error) {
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

// sameAsV1 lists the beta versions, or kinds of them, that have the fields of v1. kube-apiserver
// keeps storing them after it has stopped serving them, and older releases serve only them.
var sameAsV1 = []string{
	"admissionregistration.k8s.io/v1beta1 MutatingAdmissionPolicy", "admissionregistration.k8s.io/v1beta1 MutatingAdmissionPolicyBinding",
	"admissionregistration.k8s.io/v1beta1 ValidatingAdmissionPolicy", "admissionregistration.k8s.io/v1beta1 ValidatingAdmissionPolicyBinding",
	"certificates.k8s.io/v1beta1 ClusterTrustBundle", "networking.k8s.io/v1beta1 IPAddress", "networking.k8s.io/v1beta1 ServiceCIDR",
	"resource.k8s.io/v1beta2", "storage.k8s.io/v1beta1 VolumeAttributesClass", "storagemigration.k8s.io/v1beta1",
}

// locate looks up the kind of a manifest. It may change the manifest to an equivalent version.
func (r *API) locate(ctx context.Context, manifest map[string]any) (resource, error) {
	apiVersion, kind := nested.String(manifest, "apiVersion"), nested.String(manifest, "kind")
	found, err := r.find(ctx, apiVersion, kind)
	if errors.Is(err, errNotServed) && (slices.Contains(sameAsV1, apiVersion) || slices.Contains(sameAsV1, apiVersion+" "+kind)) {
		group, _, _ := strings.Cut(apiVersion, "/")
		manifest["apiVersion"] = group + "/v1"
		return r.find(ctx, group+"/v1", kind)
	}
	return found, err
}

// Path returns the path of the object that a manifest names.
func (r *API) Path(ctx context.Context, manifest map[string]any) (string, error) {
	found, err := r.locate(ctx, maps.Clone(manifest))
	return found.path(nested.String(manifest, "metadata", "namespace"), nested.String(manifest, "metadata", "name")), err
}

// Read returns the object that a manifest names, or nil if it does not exist.
func (r *API) Read(ctx context.Context, manifest map[string]any) (map[string]any, error) {
	path, err := r.Path(ctx, manifest)
	if err != nil {
		return nil, err
	}
	return r.get(ctx, path)
}

// findAnyVersion looks up the kind of an owner reference. If its version is not served, it
// changes the reference to one that is, or the garbage collector could not follow it.
func (r *API) findAnyVersion(ctx context.Context, ref map[string]any) (resource, error) {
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
func retry(ctx context.Context, temporary func(error) bool, try func() error) (err error) {
	deadline := time.Now().Add(waitTimeout)
	backoff := jobs.Backoff{First: 20 * time.Millisecond, Last: time.Second}
	for range backoff.Attempts(ctx) {
		if err = try(); err == nil || !temporary(err) || time.Now().After(deadline) {
			break
		}
	}
	return err
}

// do sends a request, and repeats it while the server sheds load.
func (r *API) do(ctx context.Context, method, path string, body any) (answer map[string]any, err error) {
	err = retry(ctx, func(err error) bool { return client.Code(err) == http.StatusTooManyRequests }, func() (err error) {
		for {
			answer, err = r.client.Do(ctx, method, path, body)
			if err == nil || r.Await == nil || !r.Await(err) {
				return err
			}
		}
	})
	return answer, err
}

// get returns an object, or nil if it does not exist.
func (r *API) get(ctx context.Context, path string) (map[string]any, error) {
	found, err := r.do(ctx, http.MethodGet, path, nil)
	if client.Code(err) == http.StatusNotFound {
		err = nil
	}
	return found, err
}

// maxConflicts limits how often a write is repeated because another was faster.
const maxConflicts = 20

// Modify calls write with the current object, or nil if there is none, and again if that fails with a conflict.
func (r *API) Modify(ctx context.Context, path string, write func(current map[string]any) error) error {
	for attempt := 1; ; attempt++ {
		current, err := r.get(ctx, path)
		if current != nil {
			current, err = AsStored(current)
		}
		if err != nil {
			return err
		}
		if err := write(current); client.Code(err) != http.StatusConflict || attempt == maxConflicts {
			return err
		}
	}
}

// AsStored gives a served object the Go types of a stored one.
func AsStored(served map[string]any) (map[string]any, error) {
	text, err := client.Marshal(served)
	if err != nil {
		return nil, err
	}
	revision, err := strconv.ParseInt(nested.String(served, "metadata", "resourceVersion"), 10, 64)
	if err != nil {
		return nil, fmt.Errorf("the API server sent an invalid resource version: %w", err)
	}
	o, err := object.Decode(text, revision)
	return o.Fields, err
}

// Write sends a change. Every change goes through it, so that a dry run makes none.
func (r *API) Write(ctx context.Context, method, path string, body any) (map[string]any, error) {
	path += "?fieldManager=" + r.manager
	r.writes++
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
		err = fmt.Errorf("%w: %w", ErrUnknown, err)
	}
	return answer, err
}

// Delete deletes exactly this version of an object, and unless it is to orphan them, its dependents.
func (r *API) Delete(ctx context.Context, path string, current map[string]any, orphan bool) error {
	options := map[string]any{
		"preconditions":     map[string]any{"uid": model.UID(current), "resourceVersion": nested.String(current, "metadata", "resourceVersion")},
		"propagationPolicy": "Background",
	}
	if orphan {
		options["propagationPolicy"] = "Orphan"
	}
	if r.dryRun { // the API server ignores the query of a deletion that has a body
		options["dryRun"] = []string{"All"}
	}
	_, err := r.Write(ctx, http.MethodDelete, path, options)
	return err
}

// Fatal reports whether all further requests would fail like this one.
func Fatal(ctx context.Context, err error) bool {
	return ctx.Err() != nil || errors.Is(err, client.ErrNoAnswer) || client.Code(err) == http.StatusUnauthorized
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
		updated, err := r.Write(ctx, http.MethodPatch, o.path()+subresource, body)
		if client.Code(err) == http.StatusConflict {
			var readErr error
			if updated, readErr = r.do(ctx, http.MethodGet, o.path(), nil); readErr != nil {
				return readErr
			}
			if model.UID(updated) != model.UID(o.current) {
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
