package undelete

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/base/shellquote"
	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/apply"
	"github.com/keelson-io/keelson/internal/kube/manifest"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/object"
	"github.com/keelson-io/keelson/internal/kube/query"
)

// partner returns the claim that a volume is bound to, or the volume of a claim, or "".
func partner(o object.Object) string {
	if ref := nested.Map(o.Fields, "spec", "claimRef"); ref != nil {
		return nested.String(ref, "namespace") + "/" + nested.String(ref, "name")
	}
	return nested.String(o.Fields, "spec", "volumeName")
}

func claimUID(volume object.Object) string {
	return nested.String(volume.Fields, "spec", "claimRef", "uid")
}

func reclaimPolicy(volume object.Object) string {
	return model.ReclaimPolicy(volume.Fields)
}

// rebinds reports whether a later version of a claim or volume has another partner.
func (f *facts) rebinds(then *facts) bool { return f.partner != "" && f.partner != then.partner }

// laterBinding returns the last version that binds a past volume or claim differently, or nil. Such
// a volume would offer its data to the wrong claim, and such a claim would not get its data back.
func (p *planner) laterBinding(c *candidate) *version {
	if !p.pastVersion() || !isStorage(c.resource) {
		return nil
	}
	for _, v := range slices.Backward(p.index[c.key].writes()) {
		if v.revision > c.revision && v.rebinds(c.facts) && (v.created == c.created || c.resource.Kind == "PersistentVolume") {
			return v
		}
	}
	return nil
}

// bindingCaveat returns a warning if a claim or volume was bound differently later, or may have been.
func (p *planner) bindingCaveat(c *candidate) string {
	volume, bound := c.resource.Kind == "PersistentVolume", c.partner != ""
	switch later := p.laterBinding(c); {
	case later != nil:
		return fmt.Sprintf("was bound to the volume %s only later, so this version does not get that volume back; "+
			"to restore the claim with its volume, undelete it by name with --revision=%d", later.partner, later.readableAt)
	case p.InUse || !isStorage(c.resource):
	case volume == bound && p.pastVersion() && p.Continuous:
		return "may have been bound differently later: a continuous backup is read only up to the selected revision, so check with keelson log"
	case volume && !bound: // a backup does not know what came later
		return "has no claim in this version, so any matching claim can bind it; if it was used later, that claim can read its data"
	}
	return ""
}

// checkVolumeRollback refuses to replace a volume with its version of a revision if that would take
// the reclaim policy Retain away, unbind the volume, or offer its data to other claims.
func checkVolumeRollback(then, now *query.Entry, revision int64) error {
	const view = "; view the version with keelson get --revision=%[2]d"
	switch policy, uid := reclaimPolicy(then.Object), claimUID(now.Object); {
	case manifest.BuiltinKind(then.Object) != "PersistentVolume":
	case (policy == "Delete" || policy == "Recycle") && reclaimPolicy(now.Object) == "Retain":
		return fmt.Errorf("%s has the reclaim policy Retain, and replacing it with the version of revision %d, which does not, "+
			"can erase its data"+view, then.FullTitle(), revision)
	case uid != "" && uid != claimUID(then.Object) && !deleting(now.Object):
		return fmt.Errorf("%s has had another claim since revision %d, and replacing it with that version would unbind it"+view,
			then.FullTitle(), revision)
	}
	return nil
}

// retainAdvice continues the advice to wait for the deletion of an object, if that can erase a volume.
func retainAdvice(r object.Resource) string {
	if hasContents(r) { // a definition takes its resources along, as a namespace does
		return apply.RetainAdviceFor("Namespace")
	}
	return apply.RetainAdviceFor(r.Kind)
}

// findMissingClaims records the claims of StatefulSets that are restored without their namespace.
func (p *planner) findMissingClaims(ctx context.Context) {
	claims := p.Prefix + "persistentvolumeclaims/"
	sets := make(map[string]*candidate) // by the key of their claims, without the ordinal
	for _, c := range p.candidates {
		if c.resource.Kind != "StatefulSet" || p.comesWithNamespace(c) {
			continue
		}
		e := p.decode(c)
		for _, template := range nested.List(e.Object.Fields, "spec", "volumeClaimTemplates") {
			sets[claims+e.Namespace+"/"+nested.String(template, "metadata", "name")+"-"+e.Name+"-"] = c
		}
	}
	if len(sets) == 0 {
		return
	}
	setOf := func(key string) *candidate { return sets[strings.TrimRight(key, "0123456789")] }
	omitted := func(key []byte) bool { return setOf(string(key)) != nil && p.byKey[string(key)] == nil }
	if err := p.load(ctx, past.PickOutline, []past.Range{past.Prefix(claims)}, omitted); err != nil && !query.Denied(err) {
		p.warnUnknown(storageUnknown, err)
	}
	for _, key := range p.indexed(omitted) {
		// A backup does not know of later deletions.
		if c, claim := setOf(key), p.index[key].last(); !p.InUse || claim.end != nil || claim.final.deleting {
			c.missingClaims = append(c.missingClaims, shellquote.Word("pvc/"+path.Base(key)))
		}
	}
}

// otherVolume returns the key of a claim's volume, unless that is restored with it.
func (p *planner) otherVolume(c *candidate) []string {
	key := p.Prefix + "persistentvolumes/" + c.partner
	return when(c.resource.Kind == "PersistentVolumeClaim" && p.byKey[key] == nil, key)
}

// volumeAdvice says how to restore the volume of a claim, in case it is gone. Retained data outlives
// the PersistentVolume, so restoring that object helps. With another policy, the data is gone.
func (p *planner) volumeAdvice(c *candidate) string {
	for _, key := range p.otherVolume(c) {
		volume := p.lastWritten(key)
		if claim := partner(volume); reclaimPolicy(volume) == "Retain" && (claim == "" || claim == c.namespace+"/"+c.name) {
			// The volume comes first: a StatefulSet recreates a deleted claim at once, which would get an empty volume again.
			return fmt.Sprintf("; the volume was retained, so its data may still exist: to restore it, name pv/%s in the same command; "+
				"once the claim is created, first undelete the volume; only if the claim has bound another one, then delete the claim and its pods "+
				"(save any new data first), and undelete the claim with --revision=%d", c.partner, c.revision)
		}
	}
	return ""
}
