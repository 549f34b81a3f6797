// Package restore creates deleted objects through a Kubernetes API server.
//
// Objects are created in the given order and linked to their owners afterwards. Creating
// owners first would let their controllers fill the gaps with empty volumes and new passwords.
//
// Invariant: a run keeps no state outside the cluster, so it can be killed and repeated. It
// recognizes its earlier work by its field manager, and leaves other objects alone, except
// for an untouched default ServiceAccount and the reservation of a released volume.
package restore

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/base/nested"
	"github.com/keelson-io/keelson/internal/kube/client"
	"github.com/keelson-io/keelson/pkg/object"
	"github.com/keelson-io/keelson/pkg/past/manifest"
)

// Object is an object to restore.
type Object struct {
	Title    string         // names it in reports
	Manifest map[string]any // without owner references, but with a claim's old volume and a custom resource's status
	UID      string         // the one it had
	Stored   map[string]any // as it was before its deletion
	Doomed   bool           // the garbage collector will delete it, if it still has that UID
	Err      error          // why it cannot be created; the manifest then only names it

	// LinkedUID is the UID of a restored copy that has had its owners. A reference that this copy
	// lacks was removed on purpose.
	LinkedUID string

	VolumeAdvice string // added to the report of a claim whose volume is gone

	Warnings []string // set by Run: those that the API server sent for its changes

	resource resource
	current  map[string]any // in the cluster; nil if it does not exist
	created  bool           // by this run
	updated  bool           // with created: Kubernetes had created it, and this run has patched it

	statusUnknown bool // the API server dropped the status as an unknown field when it created the object
}

func (o *Object) kind() string      { return nested.String(o.Manifest, "kind") }
func (o *Object) name() string      { return nested.String(o.Manifest, "metadata", "name") }
func (o *Object) namespace() string { return nested.String(o.Manifest, "metadata", "namespace") }
func (o *Object) path() string      { return o.resource.path(o.namespace(), o.name()) }

// is reports whether the object has a built-in kind.
func (o *Object) is(kind string) bool {
	return manifest.BuiltinKind(object.Object{Fields: o.Manifest}) == kind
}

func (o *Object) custom() bool { return o.is("") }

// Summary counts the objects of a run. One that was created but not completed counts as failed.
type Summary struct{ Created, Updated, Existing, Failed int }

// restorer is one run.
type restorer struct {
	client *client.Client
	dryRun bool
	report func(title, outcome string)

	resources  map[string]resource // by apiVersion and kind
	restored   map[string]bool     // old UIDs of all objects of the run
	volumes    map[string]bool     // names of the run's persistent volumes
	namespaces map[string]bool     // those that the run has created
	defined    map[string]bool     // each apiVersion and kind that the run's existing definitions serve
	staying    map[string]bool     // paths of namespaces and definitions that are not being deleted
	missing    map[string]string   // by namespace, a claim or Secret that failed
	policies   map[string]string   // by namespace, a NetworkPolicy that failed
	replicas   map[string]string   // by the old UID of its owner, a ReplicaSet that failed
	planned    []*Object           // what a dry run would have created so far
	dropped    []string            // the fields that the last write lost, until they are reported
	warnings   []string            // of the last write, until they are reported
	uncounted  bool                // waiting for a quota has timed out
}

// Run restores the objects, and reports each outcome. A refused object does not stop it. The
// error says why it stopped early. With dryRun, the API server validates but stores nothing.
func Run(ctx context.Context, client *client.Client, objects []*Object, dryRun bool, report func(title, outcome string)) (Summary, error) {
	r := &restorer{
		client: client, dryRun: dryRun, report: report, resources: make(map[string]resource), restored: make(map[string]bool),
		volumes: make(map[string]bool), namespaces: make(map[string]bool), defined: make(map[string]bool), missing: make(map[string]string),
		replicas: make(map[string]string), staying: make(map[string]bool), policies: make(map[string]string),
	}
	var sum Summary
	if _, err := client.Do(ctx, http.MethodGet, "/api", nil); err != nil {
		return sum, fmt.Errorf("%s: %w", client.Server, err)
	}
	for _, o := range objects {
		if r.restored[o.UID] = true; o.is("PersistentVolume") {
			r.volumes[o.name()] = true
		}
	}
	var err error
	failed := make(map[*Object]bool)
	for _, step := range []func(context.Context, *Object) error{r.restore, r.link} {
		for _, o := range objects {
			if err != nil {
				break
			}
			if stepErr := step(ctx, o); stepErr != nil {
				failed[o] = true
				err = r.fail(ctx, o, stepErr)
			}
		}
	}
	for _, o := range objects {
		switch {
		case failed[o]:
			sum.Failed++
		case o.updated:
			sum.Updated++
		case o.created:
			sum.Created++
		case o.current != nil:
			sum.Existing++
		}
	}
	return sum, err
}

// fail reports a failure, and returns it if the remaining objects would fail the same way.
func (r *restorer) fail(ctx context.Context, o *Object, err error) error {
	if errors.Is(err, errUnknown) {
		r.report(o.Title, err.Error())
	} else {
		r.report(o.Title, "failed: "+err.Error())
	}
	if o.current == nil {
		r.noteMissing(o)
	}
	if ctx.Err() != nil || errors.Is(err, client.ErrNoAnswer) || client.Code(err) == http.StatusUnauthorized {
		return err
	}
	return nil
}

// sameAsV1 lists the beta versions, or kinds of them, that have the fields of v1. kube-apiserver
// keeps storing them after it has stopped serving them, and older releases serve only them.
var sameAsV1 = []string{
	"admissionregistration.k8s.io/v1beta1 MutatingAdmissionPolicy", "admissionregistration.k8s.io/v1beta1 MutatingAdmissionPolicyBinding",
	"admissionregistration.k8s.io/v1beta1 ValidatingAdmissionPolicy", "admissionregistration.k8s.io/v1beta1 ValidatingAdmissionPolicyBinding",
	"certificates.k8s.io/v1beta1 ClusterTrustBundle", "networking.k8s.io/v1beta1 IPAddress", "networking.k8s.io/v1beta1 ServiceCIDR",
	"resource.k8s.io/v1beta2", "storage.k8s.io/v1beta1 VolumeAttributesClass", "storagemigration.k8s.io/v1beta1",
}

// restore creates an object unless it exists, and restores its status.
func (r *restorer) restore(ctx context.Context, o *Object) (err error) {
	apiVersion := nested.String(o.Manifest, "apiVersion")
	group, _, _ := strings.Cut(apiVersion, "/")
	defined := r.defined[apiVersion+" "+o.kind()]
	err = retry(ctx, func(err error) bool { return defined && !r.dryRun && errors.Is(err, errNotServed) }, func() (err error) {
		o.resource, err = r.find(ctx, apiVersion, o.kind())
		return err
	})
	if errors.Is(err, errNotServed) && (slices.Contains(sameAsV1, apiVersion) || slices.Contains(sameAsV1, apiVersion+" "+o.kind())) {
		o.Manifest["apiVersion"] = group + "/v1"
		o.resource, err = r.find(ctx, group+"/v1", o.kind())
	}
	if defined && r.dryRun && errors.Is(err, errNotServed) {
		o.created = true
		r.report(o.Title, "would be created (not validated: its definition does not exist yet)")
		return nil
	} else if err != nil {
		return err
	}
	if o.current, err = r.get(ctx, o.path()); err != nil {
		return err
	}
	if o.current == nil {
		if err := r.create(ctx, o, defined); err != nil {
			return err
		}
	}
	if !o.created {
		if err := r.checkContainers(ctx, o, group); err != nil {
			o.current = nil
			return err
		}
		if err := r.keep(ctx, o); err != nil {
			return err
		}
	}
	if o.is("CustomResourceDefinition") {
		r.define(o)
	}
	return r.complete(ctx, o)
}

// define records what a definition serves. One that already existed may differ from the manifest.
func (r *restorer) define(o *Object) {
	spec := nested.Map(o.current, "spec")
	if o.created {
		spec = nested.Map(o.Manifest, "spec")
	}
	for _, version := range nested.List(spec, "versions") {
		if nested.Get[bool](version, "served") {
			r.defined[nested.String(spec, "group")+"/"+nested.String(version, "name")+" "+nested.String(spec, "names", "kind")] = true
		}
	}
}

// create creates an object. It leaves created unset if somebody else was faster.
func (r *restorer) create(ctx context.Context, o *Object, defined bool) (err error) {
	if o.Err != nil {
		return o.Err
	}
	if err := r.holdBack(o); err != nil {
		return err
	}
	if o.is("PersistentVolumeClaim") {
		if err := r.chooseVolume(ctx, o); err != nil {
			return err
		}
	}
	if o.is("PersistentVolume") {
		if err := r.rejoinClaim(ctx, o); err != nil {
			return err
		}
	}
	if r.dryRun && r.namespaces[o.namespace()] {
		o.created = true
		r.report(o.Title, "would be created (not validated: its namespace does not exist yet)")
		return nil
	}
	if err := r.awaitAccount(ctx, o); err != nil {
		return err
	}
	if metadata := nested.Map(o.Manifest, "metadata"); o.blank() && onlyNames(metadata) {
		// The API server records no manager for an empty object, so a second run would not recognize it.
		metadata["managedFields"] = []any{marker(o.Manifest["apiVersion"])}
	}
	var made map[string]any
	err = retry(ctx, func(err error) bool {
		unserved := client.Code(err) == http.StatusNotFound && !strings.HasPrefix(err.Error(), `namespaces "`)
		return defined && unserved || r.awaitsController(o, err)
	}, func() (err error) {
		made, err = r.write(ctx, http.MethodPost, o.resource.path(o.namespace(), ""), o.body())
		return err
	})
	if client.Code(err) == http.StatusConflict {
		if o.current, _ = r.get(ctx, o.path()); o.current != nil { // otherwise the conflict is the error
			return nil
		}
	}
	if needed := r.plannedDependency(o, err); needed != nil {
		o.created = true
		r.report(o.Title, "would be created (not validated: "+needed.Title+" does not exist yet)")
		return nil
	}
	if err != nil && strings.Contains(err.Error(), "status unknown for quota") {
		return fmt.Errorf("%w; the quota controller can take five minutes to count a new resource type", err)
	} else if err != nil {
		return err
	}
	if o.created = true; r.dryRun {
		r.planned = append(r.planned, o)
	} else {
		o.current = made
	}
	if o.is("Namespace") {
		r.namespaces[o.name()] = true
	}
	if made["kind"] == o.Manifest["kind"] {
		r.dropped = append(r.dropped, o.lostFields(made)...)
	}
	o.statusUnknown = slices.Contains(r.dropped, "status")
	r.did(o, "created")
	return nil
}

// awaitAccount makes sure that the ServiceAccount of a token Secret exists, because a controller
// would delete the Secret otherwise. A new namespace gets its account "default" after a moment.
func (r *restorer) awaitAccount(ctx context.Context, o *Object) error {
	if r.dryRun || !o.is("Secret") || o.Manifest["type"] != "kubernetes.io/service-account-token" {
		return nil
	}
	name := nested.String(o.Manifest, "metadata", "annotations", "kubernetes.io/service-account.name")
	accounts := resource{base: "/api/v1", name: "serviceaccounts", namespaced: true}
	err := retry(ctx, func(err error) bool { return name == "default" && client.Code(err) == http.StatusNotFound }, func() error {
		_, err := r.do(ctx, http.MethodGet, accounts.path(o.namespace(), name), nil)
		return err
	})
	switch client.Code(err) {
	case http.StatusNotFound:
		return fmt.Errorf("its ServiceAccount %s does not exist, so Kubernetes would delete it", name)
	case http.StatusForbidden: // the user may still create Secrets
		return nil
	}
	return err
}

// notFoundTexts has, by kind, how the API server refuses an object that refers to a missing one.
var notFoundTexts = map[string]string{
	"ServiceAccount": `serviceaccount "%s" not found`,
	"PriorityClass":  `no PriorityClass with name %s was found`,
	"RuntimeClass":   `RuntimeClass "%s" not found`,
	"Role":           `.rbac.authorization.k8s.io "%s" not found`,
	"ClusterRole":    `.rbac.authorization.k8s.io "%s" not found`,
}

// plannedDependency returns the object whose absence caused a refusal, if a real run would have
// created it by now.
func (r *restorer) plannedDependency(o *Object, err error) *Object {
	if err == nil {
		return nil
	}
	for _, p := range r.planned {
		text, known := notFoundTexts[p.kind()]
		if known && !p.custom() && (p.namespace() == "" || p.namespace() == o.namespace()) && strings.Contains(err.Error(), fmt.Sprintf(text, p.name())) {
			return p
		}
	}
	return nil
}

// awaitsController reports whether admission refused an object only because the controllers
// have not yet set up its new namespace.
func (r *restorer) awaitsController(o *Object, err error) bool {
	return !r.dryRun && client.Code(err) == http.StatusForbidden && (strings.Contains(err.Error(), "status unknown for quota") ||
		r.namespaces[o.namespace()] && strings.Contains(err.Error(), `serviceaccount "default" not found`))
}

// did reports a change, which a dry run has not made.
func (r *restorer) did(o *Object, change string) {
	if r.dryRun {
		change = "would be " + change
	}
	if len(r.dropped) > 0 {
		slices.Sort(r.dropped)
		change += ", but WITHOUT fields that the API server does not know: " + strings.Join(slices.Compact(r.dropped), ", ")
		r.dropped = nil
	}
	for _, text := range r.warnings {
		if !slices.Contains(o.Warnings, text) {
			o.Warnings = append(o.Warnings, text)
		}
	}
	r.warnings = nil
	r.report(o.Title, change)
}

// restoreStatus writes the status of a custom resource, unless a controller already has.
// Without a status subresource, the status was created with the object.
func (r *restorer) restoreStatus(ctx context.Context, o *Object) error {
	status := o.Manifest["status"]
	if !o.custom() || !o.resource.status || !HasStatus(o.Manifest) {
		return nil
	}
	patch := func() map[string]any {
		if managedBy(o.current, "subresource", "status") {
			return nil
		}
		return map[string]any{"status": status}
	}
	resetGenerations(status, false)
	changed, err := r.update(ctx, o, "/status", patch)
	if client.Code(err) == http.StatusUnprocessableEntity && strings.Contains(err.Error(), "observedGeneration") { // some schemas require at least 1
		resetGenerations(status, true)
		changed, err = r.update(ctx, o, "/status", patch)
	}
	if err == nil && changed && o.current["kind"] == o.Manifest["kind"] { // see lostFields
		r.dropped = append(r.dropped, lost("status", status, o.current["status"])...)
	}
	own := func(entry any) bool {
		return nested.String(entry, "manager") == fieldManager && nested.String(entry, "subresource") == "status"
	}
	switch {
	case err != nil:
		return fmt.Errorf("restoring its status: %w", err)
	case changed && (slices.Contains(r.dropped, "status") || r.dryRun && o.statusUnknown):
		r.dropped = nil
		r.did(o, "left WITHOUT its status, which the schema of its definition does not have")
	case changed:
		r.did(o, "given its status")
	case o.created:
		r.report(o.Title, "left WITHOUT its old status, because a controller has written one first; keelson get --revision prints the old one")
	case !slices.ContainsFunc(nested.List(o.current, "metadata", "managedFields"), own):
		r.report(o.Title, "has a status from a controller, which is not replaced")
	}
	return nil
}

// link gives an object its owner references, with the UIDs that the owners have now. If somebody
// else has created the object again, it only reports those that are missing.
func (r *restorer) link(ctx context.Context, o *Object) error {
	if !o.ours() && (o.current == nil || nested.String(o.current, "metadata", "uid") == o.UID) {
		return nil
	}
	for _, item := range nested.List(o.Stored, "metadata", "ownerReferences") {
		ref := maps.Clone(nested.Map(item))
		owner := strings.ToLower(nested.String(ref, "kind")) + "/" + nested.String(ref, "name")
		linked := slices.ContainsFunc(nested.List(o.current, "metadata", "ownerReferences"), func(has any) bool {
			return nested.String(has, "kind") == ref["kind"] && nested.String(has, "name") == ref["name"]
		})
		if !o.ours() {
			if !linked {
				r.report(o.Title, "not linked to "+owner+", because --apply did not create it")
			}
			continue
		}
		if r.dryRun && o.created && r.restored[nested.String(ref, "uid")] {
			r.did(o, "linked to "+owner)
			continue
		}
		uid, err := r.ownerUID(ctx, o.namespace(), ref)
		if errors.Is(err, errNamespacedOwner) {
			r.report(o.Title, "not linked to "+owner+": "+err.Error())
			continue
		} else if err != nil {
			return fmt.Errorf("looking up its owner %s: %w", owner, err)
		}
		if uid == "" { // with a dangling reference, the garbage collector would delete the object
			if !linked {
				r.report(o.Title, "not linked to "+owner+", which is gone, being deleted or replaced by another object")
			}
			continue
		}
		ref["uid"] = uid
		changed, err := r.update(ctx, o, "", func() map[string]any {
			refs := nested.List(o.current, "metadata", "ownerReferences")
			if slices.ContainsFunc(refs, func(has any) bool {
				return nested.String(has, "uid") == uid || nested.Get[bool](has, "controller") && ref["controller"] == true
			}) {
				return nil
			}
			if o.LinkedUID != "" && o.LinkedUID == nested.String(o.current, "metadata", "uid") {
				r.report(o.Title, "not linked to "+owner+" again: the reference was removed after an earlier restore")
				return nil
			}
			return map[string]any{"metadata": map[string]any{"ownerReferences": append(refs, ref)}}
		})
		if err == nil {
			err = r.restoreLinkManagers(ctx, o, nested.String(item, "uid"), uid)
		}
		if err != nil {
			return fmt.Errorf("linking it to %s: %w", owner, err)
		}
		if changed {
			r.did(o, "linked to "+owner)
		}
	}
	return nil
}

// ownerUID returns the UID of the owner or of its restored successor; empty if there is none.
func (r *restorer) ownerUID(ctx context.Context, namespace string, ref map[string]any) (string, error) {
	res, err := r.findAnyVersion(ctx, ref)
	if errors.Is(err, errNotServed) {
		return "", nil
	} else if err != nil {
		return "", err
	}
	if res.namespaced && namespace == "" {
		return "", errNamespacedOwner
	}
	owner, err := r.get(ctx, res.path(namespace, nested.String(ref, "name")))
	uid, old := nested.String(owner, "metadata", "uid"), nested.String(ref, "uid")
	if err != nil || deleting(owner) || uid != old && !r.restored[old] && !managedBy(owner, "manager", fieldManager) {
		return "", err
	}
	return uid, nil
}

// ours reports whether this run or an earlier one created the object.
func (o *Object) ours() bool {
	return o.created || o.current != nil && nested.String(o.current, "metadata", "uid") != o.UID && managedBy(o.current, "manager", fieldManager)
}

// managedBy reports whether an entry of managedFields has the value in a field.
func managedBy(fields map[string]any, name, value string) bool {
	return slices.ContainsFunc(nested.List(fields, "metadata", "managedFields"), func(entry any) bool { return nested.String(entry, name) == value })
}

func deleting(fields map[string]any) bool {
	return nested.String(fields, "metadata", "deletionTimestamp") != ""
}
