package restore

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"github.com/keelson-io/keelson/internal/kube"
	"github.com/keelson-io/keelson/internal/nested"
)

var errNotCounted = errors.New("no controller has counted its usage")

// complete restores the state that the API server does not accept in a new object.
func (r *restorer) complete(ctx context.Context, o *Object) error {
	if !o.ours() {
		return nil
	}
	var err error
	switch {
	case o.is("ResourceQuota"):
		err = r.awaitQuota(ctx, o)
	case o.is("HorizontalPodAutoscaler"):
		err = r.restoreScaledToZero(ctx, o)
	default:
		err = r.restoreStatus(ctx, o)
	}
	if err != nil {
		return err
	}
	return r.restoreManagers(ctx, o)
}

// awaitQuota waits until a quota is enforced. Admission reads the limits from its status.
func (r *restorer) awaitQuota(ctx context.Context, o *Object) error {
	if r.dryRun || len(nested.Map(o.current, "spec", "hard")) == 0 {
		return nil
	}
	err := retry(ctx, func(err error) bool { return errors.Is(err, errNotCounted) && !r.uncounted }, func() error {
		quota, err := r.do(ctx, http.MethodGet, o.path(), nil)
		if err == nil && len(nested.Map(quota, "status", "hard")) == 0 {
			return errNotCounted
		}
		return err
	})
	if errors.Is(err, errNotCounted) && ctx.Err() == nil {
		r.uncounted = true
		r.report(o.Title, "may not limit the restored workloads: "+err.Error())
		return nil
	}
	return err
}

// ScaledToZero returns the condition of an autoscaler that has scaled its workload to zero, or nil.
// Without it, the autoscaler assumes that a person has stopped the workload, and never starts it.
func ScaledToZero(autoscaler map[string]any) map[string]any {
	if condition := scaleCondition(autoscaler); condition["status"] == "True" {
		return condition
	}
	return nil
}

func scaleCondition(autoscaler map[string]any) map[string]any {
	for _, condition := range nested.List(autoscaler, "status", "conditions") {
		if nested.String(condition, "type") == "ScaledToZero" {
			return nested.Map(condition)
		}
	}
	return nil
}

// restoreScaledToZero restores that condition, unless the autoscaler has scaled since.
func (r *restorer) restoreScaledToZero(ctx context.Context, o *Object) error {
	condition := maps.Clone(ScaledToZero(o.Stored))
	if condition == nil {
		return nil
	}
	delete(condition, "observedGeneration")
	changed, err := r.update(ctx, o, "/status", func() map[string]any {
		if scaleCondition(o.current) != nil {
			return nil
		}
		status := make(map[string]any)
		maps.Copy(status, nested.Map(o.current, "status"))
		status["conditions"] = append(slices.Clip(nested.List(status, "conditions")), condition)
		return map[string]any{"status": status}
	})
	switch {
	case kube.Code(err) == http.StatusForbidden: // even a namespace's admin may not write a status
		r.report(o.Title, "cannot scale its workload up from zero, because this user may not restore its status; scale the workload up by hand")
	case err != nil:
		return fmt.Errorf("restoring its condition ScaledToZero: %w", err)
	case changed:
		r.did(o, "given its condition ScaledToZero")
	}
	return nil
}

// LastApplied is the annotation in which client-side kubectl apply records the fields that it may remove.
const LastApplied = "kubectl.kubernetes.io/last-applied-configuration"

// Applied reports whether a program manages a stored object with server-side apply.
func Applied(stored map[string]any) bool {
	return slices.ContainsFunc(formerManagers(stored), func(entry any) bool { return nested.String(entry, "operation") == "Apply" })
}

// formerManagers returns the entries of managedFields that describe what undelete creates.
func formerManagers(stored map[string]any) []any {
	return slices.DeleteFunc(slices.Clone(nested.List(stored, "metadata", "managedFields")), func(entry any) bool {
		// Apart from its marker, an earlier restore's entry is the only record of what the author had set.
		return nested.String(entry, "subresource") != "" || nested.String(entry, "manager") == fieldManager && nested.String(entry, "operation") == "Apply"
	})
}

// marker returns an entry of managedFields that owns only the UID, so that a second run recognizes
// the object. Its operation is Apply, because undelete's own updates would drop it otherwise.
func marker(apiVersion any) map[string]any {
	return map[string]any{
		"manager": fieldManager, "operation": "Apply", "apiVersion": apiVersion,
		"fieldsType": "FieldsV1", "fieldsV1": map[string]any{"f:metadata": map[string]any{"f:uid": map[string]any{}}},
	}
}

// restoreManagers hands the fields back to their former managers, and leaves a marker. Server-side
// apply cannot remove a field that undelete owns. If undelete also owned LastApplied, kubectl apply
// --server-side would take over all of them, and remove those that other programs had set.
func (r *restorer) restoreManagers(ctx context.Context, o *Object) error {
	if !Applied(o.Stored) && nested.String(o.Stored, "metadata", "annotations", LastApplied) == "" {
		return nil
	}
	id := func(entry any) [3]string {
		return [3]string{nested.String(entry, "manager"), nested.String(entry, "operation"), nested.String(entry, "subresource")}
	}
	_, err := r.update(ctx, o, "", func() map[string]any {
		entries := slices.Clone(nested.List(o.current, "metadata", "managedFields"))
		find := func(wanted [3]string) int {
			return slices.IndexFunc(entries, func(entry any) bool { return id(entry) == wanted })
		}
		own := find([3]string{fieldManager, "Update"})
		if own < 0 || find([3]string{fieldManager, "Apply"}) >= 0 {
			return nil
		}
		entry := maps.Clone(nested.Map(entries[own]))
		maps.Copy(entry, marker(entry["apiVersion"]))
		entries[own] = entry
		for _, entry := range formerManagers(o.Stored) {
			if find(id(entry)) < 0 { // otherwise it has written since
				entries = append(entries, entry)
			}
		}
		return map[string]any{"metadata": map[string]any{"managedFields": entries}}
	})
	if err != nil {
		return fmt.Errorf("restoring its field managers: %w", err)
	}
	return nil
}
