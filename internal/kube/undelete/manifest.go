package undelete

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/kube/gitops"
	"github.com/keelson-io/keelson/internal/kube/manifest"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/object"
	"github.com/keelson-io/keelson/internal/kube/query"
)

// maxFormer is how many earlier objects of one name a warning lists.
const maxFormer = 5

// prepare decodes a candidate and returns its manifest, which has no Fields if the object is left out or unreadable.
func (p *planner) prepare(ctx context.Context, c *candidate) (e *query.Entry, made object.Object) {
	e = p.decodeCandidate(c)
	earlier := c.earlier && !p.includes(deletedEarlier)
	rebound := p.laterBinding(c)
	switch {
	case e.Err != nil && earlier:
		p.skip(deletedEarlier, e)
		e.Err = nil
	case e.Err != nil:
		p.unreadable = append(p.unreadable, fmt.Sprintf("%s: %s", e.FullTitle(), e.Err))
		p.keyAdvice = cmp.Or(p.keyAdvice, query.DecryptAdvice(e.Err))
	case !p.Labels.Matches(e.Object):
		p.noteUnselected(c, e)
	case e.Resource.Name == "" && e.Object.Name() == "": // the API server's own records have no name
	case rebound != nil && c.resource.Kind == "PersistentVolume":
		p.skip(claimedLater, e)
		p.refuse(c, e)
		p.warnf("%s may hold the data of the later claim %s, which this version would offer to other claims; "+
			"to keep the volume reserved, undelete it by name with --revision=%d", e.FullTitle(), escape(rebound.partner), rebound.readableAt)
	default:
		warnings := p.plan.Warnings
		var left Reason
		if made, left = p.manifestOf(c, e); left != "" {
			p.refuse(c, e)
		}
		if p.leaveOut(c, e, left, earlier) {
			p.plan.Warnings = warnings // the new ones are about a manifest that is not used
			return e, object.Object{}
		}
		p.warnOfIssuer(c, e)
		p.suspend(ctx, c, e, made)
		p.yieldDefault(ctx, c, e, made)
		advisesOther := len(c.former) > 0 || c.replacement || len(c.missingClaims) > 0 || c.again != 0 || rebound != nil
		if advisesOther && !c.exists() && !hasContents(e.Resource) { // other contents can be restored into a container that exists
			p.replaces = append(p.replaces, e.Resource)
		}
	}
	return e, made
}

// warnOfIssuer warns of a key that returns without the object for which it was generated. Only Plan.Apply can protect it.
func (p *planner) warnOfIssuer(c *candidate, e *query.Entry) {
	if issuer, _ := gitops.IssuerOf(e.Object.Fields); issuer != nil && c.named && !p.Apply {
		p.warnf("%s may not last, because %s replaces a deleted key; --apply prevents that", e.FullTitle(), issuer.Name)
	}
}

// refuse makes the plan incomplete if an argument names c.
func (p *planner) refuse(c *candidate, e *query.Entry) {
	if c.named {
		p.refused = append(p.refused, e.FullTitle())
	}
}

// manifestOf returns the manifest of a readable object, or the reason that its content gives to leave it out.
func (p *planner) manifestOf(c *candidate, e *query.Entry) (object.Object, Reason) {
	if p.isRevoked(c, e) {
		return object.Object{}, revoked
	}
	if unknown := e.Object.DropUnknown(); len(unknown) > 0 {
		p.warnf("%s comes without fields that Kubernetes %s does not have: %s", escape(e.Title()), object.Kubernetes(), strings.Join(unknown, ", "))
	}
	p.maker.Definition = func(object.Object) object.Object { return p.definitions[p.definitionKey(e.Resource)] }
	p.maker.Pod = func(uid string) object.Object { return p.owningPod(c, uid) }
	p.maker.Warn = func(text string) { p.warnf("%s %s", e.FullTitle(), escape(text)) }
	p.maker.Include = func(reason string) bool {
		return p.includes(Reason(reason)) || reason == manifest.Controlled && p.stranded(c)
	}
	if len(c.stripped) > 0 {
		model.SetOwners(e.Object.Fields, append(model.Owners(e.Object.Fields), c.stripped...))
	}
	p.warnFormer(c)
	p.mergeFinal(c, e)
	p.warnOfVersion(c, e)
	made, left := p.maker.Make(e.Object)
	if _, hasItems := made.Fields["items"]; left == "" && p.comesWithJob(e) {
		left = jobsOwnPods
	} else if hasItems && !p.Apply {
		left = resemblesList
	}
	return made, Reason(left)
}

// decodeCandidate decodes c, and sets the error if too little of it can be restored or shown.
func (p *planner) decodeCandidate(c *candidate) *query.Entry {
	decode := p.DecodeEntry
	if p.Apply {
		decode = p.Peek
	}
	e := decode(c.stored(c.key))
	if e.Err == nil && p.Masks(e.Key, e.Object) && e.Object.StoredAs() != "v1 Secret" {
		e.Object, e.Err = object.Object{}, query.ErrHiddenSecret // damage may have moved the data into the kind
	}
	if e.Err == nil && len(e.Object.Unknown) > 0 && (e.Resource.Kind == "" || slices.Contains(e.Object.Unknown, "2")) {
		// Field 2 is the spec. The rest would be an empty shell of the object.
		e.Err = fmt.Errorf("keelson cannot decode the kind %s of %s", escape(e.Object.Kind()), escape(e.Object.APIVersion()))
	}
	if e.Err == nil {
		e.Err = p.checkKey(e)
	}
	return e
}

// checkKey returns an error if creating an object would not restore its key.
func (p *planner) checkKey(e *query.Entry) error {
	if name := e.Object.Name(); e.Resource.Name != "" && name != "" && !query.KeyNames(e.Key, e.Object.Namespace(), name) {
		return errors.New("its key holds an object with another name or namespace")
	}
	scope := nested.String(p.definitions[p.definitionKey(e.Resource)].Fields, "spec", "scope")
	namespaced := e.Resource.Kind != "" && e.Resource.Namespaced || scope == "Namespaced"
	if namespaced && e.Namespace != "" && e.Object.Namespace() == "" { // kubectl would create it in the namespace of its context
		return query.ErrNoNamespace
	}
	return nil
}

// warnFormer points to what the user may want instead of a candidate, or besides it.
func (p *planner) warnFormer(c *candidate) {
	if c.uninstalled {
		p.maker.Warn("is an uninstalled Helm release, which helm upgrade refuses; for an earlier version, use --revision (keelson log lists them)")
	}
	if c.again != 0 && !c.exists() {
		p.maker.Warn(fmt.Sprintf("was created and deleted again since; this restores its older version; "+
			"for the newer one, undelete it by name with --revision=%d", c.again))
	}
	if len(c.former) > 0 && hasContents(c.resource) { // its own revisions say nothing about its contents
		p.maker.Warn("was deleted more than once, and this is the object that was deleted last; for an earlier one with its contents, " +
			"undelete it by name and set --revision to the revision just before its deletion began (keelson log lists all versions)")
	} else if len(c.former) > 0 {
		var flags []string
		for _, revision := range c.former[max(len(c.former)-maxFormer, 0):] {
			flags = append(flags, fmt.Sprintf("--revision=%d", revision))
		}
		p.maker.Warn("was deleted more than once, and this is the object that was deleted last; for an earlier one, undelete it by name with " +
			strings.Join(flags, " or ") + " (keelson log lists all versions)")
	}
	if len(c.missingClaims) > 0 && !c.exists() {
		p.maker.Warn("comes without its claims, and gets new, empty volumes for those that are gone; " +
			"to restore them, name them in the same command: " +
			strings.Join(c.missingClaims, " "))
	}
	if c.gapAfter != 0 {
		p.maker.Warn(fmt.Sprintf("may be outdated: its deletion began in a gap of the history, so changes after revision %d are unknown", c.gapAfter))
	}
}

// warnOfVersion warns if the version to restore may not be the one that the user expects.
func (p *planner) warnOfVersion(c *candidate, e *query.Entry) {
	if caveat := cmp.Or(c.caveat, p.bindingCaveat(c)); caveat != "" {
		p.maker.Warn(caveat)
	}
	if !hasContents(e.Resource) && !c.exists() && !c.doomed && nested.String(e.Object.Fields, "metadata", "deletionTimestamp") != "" {
		p.maker.Warn("was already being deleted in the version that is restored; if that deletion was intended, delete it again")
		if _, compacted := p.Revisions(); c.revision <= compacted {
			p.maker.Warn("may have owned objects that are missing, because the start of its deletion is compacted; " + p.OlderAdvice("them"))
		}
	}
	if e.Resource.Kind == "PersistentVolume" && !c.exists() && !p.pastVersion() && reclaimPolicy(e.Object) == "Delete" {
		p.maker.Warn("has the reclaim policy Delete, so its storage may have been deleted with it")
	}
}

// noteUnselected reports an object that the label selector leaves out, if it selects its owner or objects in it.
func (p *planner) noteUnselected(c *candidate, e *query.Entry) {
	ids := slices.Concat(c.owners, c.ties.Owners, c.ties.Trackers, []string{c.uid}) // an output has no tie of its own
	if slices.ContainsFunc(ids, func(id string) bool { return p.owners[id] != nil }) {
		p.skip(otherLabels, e)
	}
	inside := func(other *candidate) bool { return other.namespace == c.name && other.selected }
	if c.resource.Kind == "Namespace" && slices.ContainsFunc(p.candidates, inside) {
		p.warnf("%s does not match the label selector; if it is gone, first restore it without -l and with --no-contents", e.FullTitle())
	}
}
