package restore

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/base/nested"
)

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
