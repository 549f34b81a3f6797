package apply

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/keelson-io/keelson/internal/kube/client"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
)

var errNotReleased = errors.New("is not released yet")

// Reservation returns a JSON patch that makes a volume forget the UID of its deleted claim
// but not its name, so that no other claim can bind it. What the caller knows may be stale,
// so the API server must refuse the patch unless that claim has released the volume.
func Reservation(volume map[string]any) string {
	ref, phase := nested.Map(volume, "spec", "claimRef"), "Released"
	if model.Released(volume) {
		phase = nested.String(volume, "status", "phase")
	}
	patch := fmt.Sprintf(`[{"op":"test","path":"/status/phase","value":%q},{"op":"test","path":"/spec/claimRef/uid","value":%q},`+
		`{"op":"remove","path":"/spec/claimRef/uid"}`, phase, nested.String(ref, "uid"))
	if ref["resourceVersion"] != nil {
		patch += `,{"op":"remove","path":"/spec/claimRef/resourceVersion"}`
	}
	return patch + "]"
}

// Fallback says what happens to a stored claim that cannot have its volume, for the reason why.
// If its author chose the volume, it keeps the name: without one, it would bind any free volume.
func Fallback(claim map[string]any, why string) (keeps bool, outcome string) {
	has := func(annotation string) bool { return nested.String(claim, "metadata", "annotations", annotation) != "" }
	provisioned := has("volume.kubernetes.io/storage-provisioner") || has("volume.beta.kubernetes.io/storage-provisioner")
	matched := has("pv.kubernetes.io/bound-by-controller")
	source := cmp.Or(nested.String(claim, "spec", "dataSourceRef", "name"), nested.String(claim, "spec", "dataSource", "name"))
	switch {
	case !provisioned && !matched && (has("pv.kubernetes.io/bind-completed") || nested.String(claim, "status", "phase") == "Pending"):
		return true, "stays pending until the volume that it names is available: " + why
	case source != "":
		outcome = fmt.Sprintf("gets a new volume with the content of its data source %s, and stays pending if that is gone: %s", source, why)
	default:
		outcome = "gets a new, empty volume: " + why
	}
	// Kubernetes looks for a free volume before it provisions one.
	return false, outcome + "; if a free volume matches, the claim binds that one instead, with any data on it"
}

// RetainAdvice continues the advice to wait for the deletion of a claim or volume.
const RetainAdvice = "; to keep the data, set the volume's reclaim policy to Retain now, before its pods stop"

// RetainAdviceFor continues the advice to wait for the deletion of an object, if that can erase a volume.
// kind is empty for a custom resource.
func RetainAdviceFor(kind string) string {
	switch kind {
	case "PersistentVolumeClaim", "PersistentVolume":
		return RetainAdvice
	case "Namespace", "StatefulSet", "":
		return "; if claims are deleted with it, set the reclaim policy of their volumes to Retain now to keep their data"
	}
	return ""
}

// RescueAdvice continues the outcome of Fallback if the volume is not retained, but still exists.
const RescueAdvice = "; the old volume still exists: to save any data that is left on it, set its reclaim policy to Retain at once"

// DataInDoubt returns a warning for a claim that names a volume which no claim holds, or "" if none is needed.
// The name proves nothing: the local static provisioner erases a disk and creates its volume again under the
// same name, and the policy Recycle erases even a volume that stays reserved.
func DataInDoubt(volume map[string]any) string {
	spec := nested.Map(volume, "spec")
	if nested.Map(spec, "claimRef") != nil && model.ReclaimPolicy(volume) != "Recycle" {
		return ""
	}
	return "may not get its data back: volume " + nested.String(volume, "metadata", "name") +
		" is free, and may have been erased, replaced or used by another claim; check its contents"
}

// VolumePath returns the path of a volume in the API.
func VolumePath(name string) string { return "/api/v1/persistentvolumes/" + url.PathEscape(name) }

// chooseVolume reserves the old volume for a claim that is about to be created, or else
// removes it from the manifest. It asks the API server, since a backup may be out of date.
func (r *restorer) chooseVolume(ctx context.Context, claim *Object) error {
	name := nested.String(claim.Manifest, "spec", "volumeName")
	if name == "" {
		return nil
	}
	return retry(ctx, func(err error) bool { return errors.Is(err, errNotReleased) }, func() error {
		volume, err := r.get(ctx, VolumePath(name))
		ref := nested.Map(volume, "spec", "claimRef")
		var lost, advice string
		switch {
		case client.Code(err) == http.StatusForbidden: // a claim that waits is safer than one that starts empty
			r.note(claim, fmt.Sprintf("keeps volume %s, which this user may not read; it stays pending if the volume is gone or released", name))
			return nil
		case err != nil:
			return err
		case volume == nil && r.volumes[name] && r.dryRun:
			return nil
		case volume == nil && r.volumes[name]:
			return fmt.Errorf("its volume %s was not restored", name)
		case volume == nil:
			lost, advice = "is gone", claim.VolumeAdvice
		case deleting(volume) && model.Retained(volume) && refersTo(ref, claim):
			return fmt.Errorf("its volume %s is being deleted, but the data is retained; "+
				"wait until the volume is gone, then add pv/%s to the command", name, name)
		case deleting(volume):
			lost = "is being deleted"
		case ref != nil && !refersTo(ref, claim):
			lost = "belongs to claim " + nested.String(ref, "namespace") + "/" + nested.String(ref, "name")
		case nested.String(ref, "uid") == "": // free, or already reserved
			if doubt := DataInDoubt(volume); doubt != "" {
				r.note(claim, doubt)
			}
			if ref == nil {
				r.matchFree(claim, volume)
			}
			return nil
		case !model.Retained(volume):
			lost, advice = "is not retained", RescueAdvice
		default:
			return r.reserve(ctx, claim, volume)
		}
		keeps, outcome := Fallback(claim.Stored, name+" "+lost)
		if !keeps {
			delete(nested.Map(claim.Manifest, "spec"), "volumeName")
		}
		r.note(claim, outcome+advice)
		return nil
	})
}

// matchFree prepares a claim for its free volume, which Kubernetes binds only if the two match.
func (r *restorer) matchFree(claim *Object, volume map[string]any) {
	class := func(fields map[string]any) string {
		annotated := nested.String(fields, "metadata", "annotations", "volume.beta.kubernetes.io/storage-class")
		return cmp.Or(annotated, nested.String(fields, "spec", "storageClassName"))
	}
	if class(claim.Manifest) == "" { // admission would set today's default class
		nested.Map(claim.Manifest, "spec")["storageClassName"] = ""
	}
	field := mismatch(claim.Manifest, volume)
	if class(claim.Manifest) != class(volume) {
		field = "storageClassName"
	}
	if field != "" {
		r.note(claim, fmt.Sprintf("stays pending: its free volume %s does not match its %s", nested.String(volume, "metadata", "name"), field))
	}
}

// mismatch returns what keeps Kubernetes from choosing a volume for a claim, even a reserved one; "" if nothing does.
func mismatch(claim, volume map[string]any) string {
	wants, has := nested.Map(claim, "spec"), nested.Map(volume, "spec")
	if size(nested.String(wants, "resources", "requests", "storage")) > size(nested.String(has, "capacity", "storage")) {
		return "requested size"
	}
	for _, mode := range nested.List(wants, "accessModes") {
		if !slices.Contains(nested.List(has, "accessModes"), any(nested.String(mode))) {
			return "accessModes"
		}
	}
	if (wants["volumeMode"] == "Block") != (has["volumeMode"] == "Block") {
		return "volumeMode"
	}
	if field := "volumeAttributesClassName"; nested.String(wants, field) != nested.String(has, field) {
		return field
	}
	return ""
}

// size returns the value of a quantity, such as 10Gi; 0 if it is invalid.
func size(quantity string) float64 {
	unit := 1.0
	for suffix, factor := range map[string]float64{
		"m": 1e-3, "k": 1e3, "M": 1e6, "G": 1e9, "T": 1e12, "P": 1e15, "E": 1e18,
		"Ki": 1 << 10, "Mi": 1 << 20, "Gi": 1 << 30, "Ti": 1 << 40, "Pi": 1 << 50, "Ei": 1 << 60,
	} {
		if number, ok := strings.CutSuffix(quantity, suffix); ok {
			quantity, unit = number, factor
			break
		}
	}
	n, _ := strconv.ParseFloat(quantity, 64)
	return n * unit
}

// rejoinClaim gives a volume that is about to be created the UID of the claim that has outlived it.
// A claim that was once bound stays Lost if its volume names it without the UID.
func (r *restorer) rejoinClaim(ctx context.Context, volume *Object) error {
	ref := nested.Map(volume.Manifest, "spec", "claimRef")
	namespace, name := nested.String(ref, "namespace"), nested.String(ref, "name")
	if namespace == "" || name == "" {
		return nil
	}
	claim, err := r.get(ctx, "/api/v1/namespaces/"+url.PathEscape(namespace)+"/persistentvolumeclaims/"+url.PathEscape(name))
	if client.Code(err) == http.StatusForbidden {
		r.note(volume, fmt.Sprintf("is reserved for claim %s/%s, which this user may not read; "+
			"if the claim still exists, it stays Lost", namespace, name))
		return nil
	}
	// A claim that is being deleted would release the volume, and its reclaim policy may be Delete.
	if err == nil && nested.String(claim, "spec", "volumeName") == volume.name() && !deleting(claim) {
		ref["uid"] = model.UID(claim)
	}
	return err
}

// unblockClaim reserves the volume for a pending claim, which kubectl has restored or a controller
// has created again.
func (r *restorer) unblockClaim(ctx context.Context, claim *Object) error {
	name, current := nested.String(claim.Manifest, "spec", "volumeName"), nested.String(claim.current, "spec", "volumeName")
	if name == "" {
		return nil
	}
	if nested.String(claim.current, "status", "phase") == "Pending" && (current == "" || current == name) {
		volume, err := r.get(ctx, VolumePath(name))
		if err != nil && client.Code(err) != http.StatusForbidden {
			return err
		}
		ref := nested.Map(volume, "spec", "claimRef")
		switch uid := nested.String(ref, "uid"); {
		case !refersTo(ref, claim):
		case current == "" && uid != model.UID(claim.current) && (uid == "" || model.Retained(volume)) && mismatch(claim.current, volume) != "":
			return fmt.Errorf("the pending claim cannot bind its former volume %s, which does not match its %s; "+
				"delete that claim, and undelete the original by name with --revision (keelson log lists them)", name, mismatch(claim.current, volume))
		case uid == "" || uid == model.UID(claim.current):
			r.note(claim, "is pending, and its former volume "+name+" is reserved for it")
			return nil
		case model.Retained(volume) && model.Released(volume):
			return r.reserve(ctx, claim, volume)
		}
	}
	if current != name {
		r.note(claim, "does not use its former volume "+name)
	}
	return nil
}

func (r *restorer) reserve(ctx context.Context, claim *Object, volume map[string]any) error {
	name, ref := nested.String(volume, "metadata", "name"), nested.Map(volume, "spec", "claimRef")
	if !model.Released(volume) {
		return fmt.Errorf("volume %s %w", name, errNotReleased)
	}
	if nested.String(ref, "uid") == "" {
		return nil
	}
	patch := json.RawMessage(Reservation(volume))
	if _, err := r.Write(ctx, http.MethodPatch, VolumePath(name), patch); err != nil {
		return fmt.Errorf("reserving volume %s: %w", name, err)
	}
	r.did(claim, Noted, "given its retained volume "+name)
	return nil
}

func refersTo(ref map[string]any, claim *Object) bool {
	return ref["namespace"] == claim.namespace() && ref["name"] == claim.name()
}
