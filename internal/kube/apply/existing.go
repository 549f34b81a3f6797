package apply

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"

	"github.com/keelson-io/keelson/internal/kube/client"
	"github.com/keelson-io/keelson/internal/kube/manifest"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/object"
)

// checkContainers returns an error if an existing object is about to be deleted with its namespace
// or definition. The object itself shows no sign of that.
func (r *restorer) checkContainers(ctx context.Context, o *Object, group string) error {
	check := func(applies bool, what, path string) error {
		if !applies || r.staying[path] {
			return nil
		}
		container, err := r.get(ctx, path)
		if err != nil && client.Code(err) != http.StatusForbidden { // the user may have rights to the object only
			return err
		}
		if deleting(container) {
			return fmt.Errorf("its %s is being deleted, and Kubernetes will delete this object too; "+
				"wait until the %[1]s is gone, then undelete the %[1]s%s", what, RetainAdviceFor(o.builtinKind()))
		}
		r.staying[path] = true
		return nil
	}
	if err := check(o.namespace() != "", "namespace", resource{base: "/api/v1", name: "namespaces"}.path("", o.namespace())); err != nil {
		return err
	}
	definitions := resource{base: "/apis/apiextensions.k8s.io/v1", name: "customresourcedefinitions"}
	return check(o.custom(), "definition", definitions.path("", o.resource.name+"."+group))
}

// keep handles an object that already exists.
func (r *restorer) keep(ctx context.Context, o *Object) error {
	if err := o.leaving(); err != nil {
		o.current = nil
		return err
	}
	customized := func(fields map[string]any) bool { return manifest.Customized(object.Object{Fields: fields}) }
	if o.is("ServiceAccount") && o.name() == "default" && !customized(o.current) && customized(o.Manifest) {
		// Kubernetes creates this account in every new namespace.
		updated, err := r.Write(ctx, http.MethodPatch, o.path(), o.Manifest)
		if err == nil {
			o.current, o.made, o.created, o.updated = updated, updated, true, true
			r.did(o, Done, "updated")
		}
		return err
	}
	r.options.Report(Outcome{Title: o.Title, Result: Exists, Text: "exists" + o.difference()})
	if o.is("PersistentVolumeClaim") {
		return r.unblockClaim(ctx, o)
	}
	return nil
}

// difference says how an existing object differs from its manifest, if that matters for its kind.
func (o *Object) difference() string {
	switch annotations := o.lacks("metadata", "annotations"); {
	case o.Enforced:
	case o.is("Secret", "ConfigMap") && (o.lacks("data") || o.lacks("binaryData")):
		return ", but with other data, which is not replaced"
	case o.is("Namespace") && o.lacks("metadata", "labels"): // they select admission and network policies
		return ", but with other labels, which are not replaced"
	case o.is("Namespace") && annotations:
		return ", but with other annotations, which are not replaced"
	case o.is("NetworkPolicy") && o.differs("spec"):
		return ", but with other rules, which are not replaced"
	case o.is("ServiceAccount") && (annotations || o.differs("automountServiceAccountToken") || o.differs("imagePullSecrets")):
		return ", but with other settings, which are not replaced"
	case o.custom() && !o.ours() && o.lacksStatus():
		return ", but WITHOUT its old status, which is not restored; keelson get --revision prints it"
	}
	return ""
}

// leaving returns an error if an existing object is being deleted, or is due to be. The garbage
// collector never deletes one whose owner reference names a version that is not served.
func (o *Object) leaving() error {
	const cause = "it depends on a deleted object, but Kubernetes has not begun to delete it; " +
		"if it stays, the controller manager may be down, or its owner reference may name an API version that is not served"
	switch {
	case deleting(o.current):
		return errors.New("it is still being deleted" + RetainAdviceFor(o.builtinKind()))
	case !o.Doomed || model.UID(o.current) != o.UID:
		return nil
	case len(model.Owners(o.current)) > 1: // another owner may keep it
	case o.is("Secret"), o.is("ConfigMap"): // deleting other kinds may destroy data that is not in the store
		return fmt.Errorf("%s; to restore it with its owner, first run kubectl delete %s", cause, o.Args)
	}
	return fmt.Errorf("%s; to keep it, first remove that reference with kubectl edit %s", cause, o.Args)
}

// lacks reports whether the existing object lacks or has changed an entry of a string map in the manifest.
func (o *Object) lacks(path ...string) bool {
	wanted, current := nested.Map(o.Manifest, path...), nested.Map(o.current, path...)
	for name := range wanted {
		if _, has := current[name]; !has || nested.String(wanted, name) != nested.String(current, name) {
			return true
		}
	}
	return false
}

// differs reports whether the existing object has another value for a field that the manifest sets.
func (o *Object) differs(field string) bool {
	return o.Manifest[field] != nil && !sameJSON(o.Manifest[field], o.current[field])
}

// lacksStatus reports whether the existing object has no status, or is a new object without all of
// the old status. A definition's defaults can give a new object a status.
func (o *Object) lacksStatus() bool {
	if !HasStatus(o.Manifest) || !HasStatus(o.current) {
		return HasStatus(o.Manifest)
	}
	if model.UID(o.current) == o.UID {
		return false
	}
	for name, value := range nested.Map(o.Manifest, "status") {
		if !sameJSON(value, nested.Map(o.current, "status")[name]) {
			return true
		}
	}
	return false
}

// sameJSON compares stored and served values, whose numbers have different Go types.
func sameJSON(a, b any) bool {
	x, errX := json.Marshal(a)
	y, errY := json.Marshal(b)
	return errX == nil && errY == nil && bytes.Equal(x, y)
}
