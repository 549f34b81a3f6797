package apply

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
)

// link gives an object its owner references, with the UIDs that the owners have now. If somebody
// else has created the object again, it only reports those that are missing.
func (r *restorer) link(ctx context.Context, o *Object) error {
	if !o.ours() && (o.current == nil || model.UID(o.current) == o.UID) {
		return nil
	}
	for _, ref := range model.Owners(o.Stored) {
		if err := r.linkOwner(ctx, o, maps.Clone(nested.Map(ref))); err != nil {
			return err
		}
	}
	return nil
}

// dependentsOf indexes objects by the old UIDs of their owners.
func dependentsOf(objects []*Object) map[string][]*Object {
	dependents := make(map[string][]*Object)
	for _, o := range objects {
		for _, ref := range model.Owners(o.Stored) {
			dependents[nested.String(ref, "uid")] = append(dependents[nested.String(ref, "uid")], o)
		}
	}
	return dependents
}

// linkAtOnce links the restored dependents of an owner that has just been created. Its controller may give up on an object that it
// does not own. link follows at the end of the run, and reports what fails here.
func (r *restorer) linkAtOnce(ctx context.Context, owner *Object, dependents []*Object) {
	for _, o := range dependents {
		for _, ref := range model.Owners(o.Stored) {
			if o.ours() && nested.String(ref, "uid") == owner.UID && r.linkOwner(ctx, o, maps.Clone(nested.Map(ref))) != nil {
				return
			}
		}
	}
}

// linkOwner restores one owner reference, which it may modify.
func (r *restorer) linkOwner(ctx context.Context, o *Object, ref map[string]any) error {
	old, owner := nested.String(ref, "uid"), titleOf(ref, nested.String(ref, "name"))
	reportMissing := func(why string) {
		namesake := func(has any) bool {
			return nested.String(has, "kind") == ref["kind"] && nested.String(has, "name") == ref["name"]
		}
		if !slices.ContainsFunc(model.Owners(o.current), namesake) {
			r.note(o, "not linked to "+owner+why)
		}
	}
	switch {
	case !o.ours():
		reportMissing(", because --apply did not create it")
		return nil
	case r.dryRun && o.created && r.restored[old]:
		r.did(o, Done, "linked to "+owner)
		return nil
	}
	uid, err := r.ownerUID(ctx, o.namespace(), ref)
	switch {
	case errors.Is(err, errNamespacedOwner):
		r.note(o, "not linked to "+owner+": "+err.Error())
		return nil
	case err != nil:
		return fmt.Errorf("looking up its owner %s: %w", owner, err)
	case uid == "": // with a dangling reference, the garbage collector would delete the object
		reportMissing(", which is gone, being deleted or replaced by another object")
		return nil
	}
	ref["uid"] = uid
	changed, err := r.update(ctx, o, "", func() map[string]any {
		refs := model.Owners(o.current)
		if slices.ContainsFunc(refs, func(has any) bool {
			return nested.String(has, "uid") == uid || nested.Get[bool](has, "controller") && ref["controller"] == true
		}) {
			return nil
		}
		if o.LinkedUID != "" && o.LinkedUID == model.UID(o.current) {
			r.note(o, "not linked to "+owner+" again: the reference was removed after an earlier restore")
			return nil
		}
		return map[string]any{"metadata": map[string]any{model.OwnersField: append(refs, ref)}}
	})
	if err == nil {
		err = r.restoreLinkManagers(ctx, o, old, uid)
	}
	if err != nil {
		return fmt.Errorf("linking it to %s: %w", owner, err)
	}
	if changed {
		r.did(o, Done, "linked to "+owner)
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
	uid, old := model.UID(owner), nested.String(ref, "uid")
	if err != nil || deleting(owner) || uid != old && !r.restored[old] && !managedBy(owner, "manager", FieldManager) {
		return "", err
	}
	return uid, nil
}
