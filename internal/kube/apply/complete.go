package apply

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/kube/client"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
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
	case o.is("Secret"):
		err = r.completeKey(ctx, o)
	case o.is("Service"):
		err = r.disown(ctx, o)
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
		r.note(o, "may not limit the restored workloads: "+err.Error())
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
	case client.Code(err) == http.StatusForbidden: // even a namespace's admin may not write a status
		r.note(o, "cannot scale its workload up from zero, because this user may not restore its status; scale the workload up by hand")
	case err != nil:
		return fmt.Errorf("restoring its condition ScaledToZero: %w", err)
	case changed:
		r.did(o, Done, "given its condition ScaledToZero")
	}
	return nil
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
		return model.Manager(entry) == FieldManager && model.OfStatus(entry)
	}
	switch {
	case err != nil:
		return fmt.Errorf("restoring its status: %w", err)
	case changed && (slices.Contains(r.dropped, "status") || r.dryRun && o.statusUnknown):
		r.dropped = nil
		r.did(o, Noted, "left WITHOUT its status, which the schema of its definition does not have")
	case changed:
		r.did(o, Done, "given its status")
	case o.created:
		r.note(o, "left WITHOUT its old status, because a controller has written one first; keelson get --revision prints the old one")
	case !slices.ContainsFunc(model.Entries(o.current), own):
		r.note(o, "has a status from a controller, which is not replaced")
	}
	return nil
}
