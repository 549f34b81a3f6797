package restore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"

	"github.com/keelson-io/keelson/internal/kube"
	"github.com/keelson-io/keelson/internal/nested"
)

var errNotReleased = errors.New("is not released yet")

// Reservation returns a JSON patch that makes a volume forget the UID of its deleted claim
// but not its name, so that no other claim can bind it. What the caller knows may be stale,
// so the API server must refuse the patch unless that claim has released the volume.
func Reservation(uid string, hasVersion bool) string {
	patch := fmt.Sprintf(`[{"op":"test","path":"/status/phase","value":"Released"},{"op":"test","path":"/spec/claimRef/uid","value":%q},{"op":"remove","path":"/spec/claimRef/uid"}`, uid)
	if hasVersion {
		patch += `,{"op":"remove","path":"/spec/claimRef/resourceVersion"}`
	}
	return patch + "]"
}

func volumePath(name string) string { return "/api/v1/persistentvolumes/" + url.PathEscape(name) }

// chooseVolume reserves the old volume for a claim that is about to be created, or else
// removes it from the manifest. It asks the API server, since a backup may be out of date.
func (r *restorer) chooseVolume(ctx context.Context, claim *Object) error {
	name := nested.String(claim.Manifest, "spec", "volumeName")
	if name == "" {
		return nil
	}
	return retry(ctx, func(err error) bool { return errors.Is(err, errNotReleased) }, func() error {
		volume, err := r.get(ctx, volumePath(name))
		ref := nested.Map(volume, "spec", "claimRef")
		var lost string
		switch {
		case kube.Code(err) == http.StatusForbidden: // a claim that waits is safer than one that starts empty
			r.report(claim.Title, fmt.Sprintf("keeps volume %s, which this user may not read; it stays pending if the volume is gone or released", name))
			return nil
		case err != nil:
			return err
		case volume == nil && r.volumes[name]:
			return r.volumeMissing(name)
		case volume == nil || deleting(volume):
			lost = "is gone"
		case ref != nil && !refersTo(ref, claim):
			lost = "belongs to claim " + nested.String(ref, "namespace") + "/" + nested.String(ref, "name")
		case nested.String(ref, "uid") == "": // free, or already reserved
			return nil
		case !retained(volume):
			lost = "is not retained"
		default:
			return r.reserve(ctx, claim, volume)
		}
		delete(nested.Map(claim.Manifest, "spec"), "volumeName")
		r.report(claim.Title, fmt.Sprintf("gets a new, empty volume: %s %s", name, lost))
		return nil
	})
}

// volumeMissing is the outcome for a claim whose volume this run should have created.
func (r *restorer) volumeMissing(name string) error {
	if r.dryRun {
		return nil
	}
	return fmt.Errorf("its volume %s was not restored", name)
}

// unblockClaim reserves the volume for a pending claim, which kubectl has restored or a controller
// has created again.
func (r *restorer) unblockClaim(ctx context.Context, claim *Object) error {
	name, current := nested.String(claim.Manifest, "spec", "volumeName"), nested.String(claim.current, "spec", "volumeName")
	if name == "" {
		return nil
	}
	if nested.String(claim.current, "status", "phase") == "Pending" && (current == "" || current == name) {
		volume, err := r.get(ctx, volumePath(name))
		if err != nil && kube.Code(err) != http.StatusForbidden {
			return err
		}
		if retained(volume) && released(volume) && refersTo(nested.Map(volume, "spec", "claimRef"), claim) {
			return r.reserve(ctx, claim, volume)
		}
	}
	if current != name {
		r.report(claim.Title, "does not use its former volume "+name)
	}
	return nil
}

func (r *restorer) reserve(ctx context.Context, claim *Object, volume map[string]any) error {
	name, ref := nested.String(volume, "metadata", "name"), nested.Map(volume, "spec", "claimRef")
	if !released(volume) {
		return fmt.Errorf("volume %s %w", name, errNotReleased)
	}
	if nested.String(ref, "uid") == "" {
		return nil
	}
	patch := json.RawMessage(Reservation(nested.String(ref, "uid"), ref["resourceVersion"] != nil))
	if _, err := r.write(ctx, http.MethodPatch, volumePath(name), patch); err != nil {
		return fmt.Errorf("reserving volume %s: %w", name, err)
	}
	r.did(claim, "given its retained volume "+name)
	return nil
}

func refersTo(ref map[string]any, claim *Object) bool {
	return ref["namespace"] == claim.namespace() && ref["name"] == claim.name()
}

func retained(volume map[string]any) bool {
	return nested.String(volume, "spec", "persistentVolumeReclaimPolicy") == "Retain"
}

func released(volume map[string]any) bool {
	return nested.String(volume, "status", "phase") == "Released"
}
