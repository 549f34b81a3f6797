package apply

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
)

// LastApplied is the annotation in which client-side kubectl apply records the fields that it may remove.
const LastApplied = "kubectl.kubernetes.io/last-applied-configuration"

// Applied reports whether a program manages a stored object with server-side apply.
func Applied(stored map[string]any) bool {
	return slices.ContainsFunc(formerManagers(stored), applies)
}

func applies(entry any) bool { return nested.String(entry, "operation") == "Apply" }

// formerManagers returns the entries of managedFields that describe what undelete creates.
func formerManagers(stored map[string]any) []any { return managersOf(stored, "", "scale", "resize") }

func managersOf(stored map[string]any, subresources ...string) []any {
	return slices.DeleteFunc(slices.Clone(model.Entries(stored)), func(entry any) bool {
		// Apart from its marker, an earlier restore's entry is the only record of what the author had set.
		return !slices.Contains(subresources, nested.String(entry, "subresource")) || model.Manager(entry) == FieldManager && applies(entry)
	})
}

// entryID identifies an entry of managedFields by its manager, operation and subresource.
type entryID [3]string

func idOf(entry any) entryID {
	return entryID{model.Manager(entry), nested.String(entry, "operation"), nested.String(entry, "subresource")}
}

func (id entryID) in(entries []any) int {
	return slices.IndexFunc(entries, func(entry any) bool { return idOf(entry) == id })
}

// Marker returns an entry of managedFields that owns only the UID, so that a second run recognizes
// the object. Its operation is Apply, because undelete's own updates would drop it otherwise.
func Marker(manager string, apiVersion any) map[string]any {
	return map[string]any{
		"manager": manager, "operation": "Apply", "apiVersion": apiVersion,
		"fieldsType": "FieldsV1", "fieldsV1": map[string]any{"f:metadata": map[string]any{"f:uid": map[string]any{}}},
	}
}

// restoreManagers hands the fields back to their former managers, and leaves a marker. Server-side
// apply cannot remove a field that undelete owns. If undelete also owned LastApplied, kubectl apply
// --server-side would take over all of them, and remove those that other programs had set.
func (r *restorer) restoreManagers(ctx context.Context, o *Object) error {
	former := make(map[string][]any) // by the subresource that undelete has written
	if r.options.Managers || Applied(o.Stored) || nested.String(o.Stored, "metadata", "annotations", LastApplied) != "" {
		former[""] = formerManagers(o.Stored)
	}
	if status := managersOf(o.Stored, "status"); o.custom() && slices.ContainsFunc(status, applies) {
		former["status"] = status
	}
	_, err := r.update(ctx, o, "", func() (patch map[string]any) {
		entries := slices.Clone(model.Entries(o.current))
		for subresource, managers := range former {
			own := entryID{FieldManager, "Update", subresource}.in(entries)
			if own < 0 || (entryID{FieldManager, "Apply", subresource}).in(entries) >= 0 {
				continue
			}
			entry := maps.Clone(nested.Map(entries[own]))
			maps.Copy(entry, Marker(FieldManager, entry["apiVersion"]))
			entries[own] = entry
			for _, entry := range managers {
				if idOf(entry).in(entries) < 0 { // otherwise it has written since
					entries = append(entries, entry)
				}
			}
			patch = model.OnlyEntries(entries)
		}
		return patch
	})
	if err != nil {
		return fmt.Errorf("restoring its field managers: %w", err)
	}
	return nil
}

// restoreLinkManagers hands the owner reference with a UID to the managers of the old one. Otherwise
// server-side apply could not release the object, which would then be deleted with its owner.
func (r *restorer) restoreLinkManagers(ctx context.Context, o *Object, old, uid string) error {
	path := []string{"fieldsV1", "f:metadata", model.FieldKey + model.OwnersField}
	oldKey, key := fmt.Sprintf(`k:{"uid":%q}`, old), fmt.Sprintf(`k:{"uid":%q}`, uid)
	former := slices.DeleteFunc(formerManagers(o.Stored), func(entry any) bool {
		return nested.Map(entry, path...)[oldKey] == nil || model.Manager(entry) == FieldManager
	})
	if !slices.ContainsFunc(former, applies) {
		return nil
	}
	_, err := r.update(ctx, o, "", func() map[string]any {
		entries := model.Entries(o.current)
		own := entryID{FieldManager, "Update"}.in(entries)
		if own < 0 || nested.Map(entries[own], path...)[key] == nil {
			return nil
		}
		delete(nested.Map(entries[own], path...), key)
		for _, entry := range former {
			if idOf(entry).in(entries) < 0 { // the API server drops an entry that owns nothing
				empty := maps.Clone(nested.Map(entry))
				delete(empty, "fieldsV1")
				entries = append(entries, empty)
			}
			fields := nested.Map(entries[idOf(entry).in(entries)])
			for _, name := range path {
				if nested.Map(fields, name) == nil {
					fields[name] = make(map[string]any)
				}
				fields = nested.Map(fields, name)
			}
			delete(fields, oldKey)
			fields[key] = nested.Map(entry, path...)[oldKey]
		}
		return model.OnlyEntries(entries)
	})
	return err
}
