package inspect

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/base/nested"
	"github.com/keelson-io/keelson/internal/kube/objects"
	"github.com/keelson-io/keelson/pkg/object"
	"github.com/keelson-io/keelson/pkg/past/manifest"
)

// prepare decodes a candidate into u.current and returns its manifest, which has no Fields if
// the object is left out or unreadable.
func (u *undeleter) prepare(c *candidate) object.Object {
	e := u.decodeCandidate(c)
	u.current = e
	if e.Err == nil {
		e.Err = u.checkKey(e)
	}
	earlier := c.earlier && !u.Include(deletedEarlier)
	switch {
	case e.Err != nil && earlier:
		u.skip(deletedEarlier, e)
		e.Err = nil
		return object.Object{}
	case e.Err != nil:
		u.unreadable = append(u.unreadable, fmt.Sprintf("%s: %s", e.FullTitle(), e.Err))
		u.keyAdvice = cmp.Or(u.keyAdvice, decryptAdvice(e.Err))
		return object.Object{}
	case !u.Labels.Matches(e.Object):
		if slices.ContainsFunc(u.deletedBy(c), func(uid string) bool { return u.owners[uid] != nil }) {
			u.skip(otherLabels, e)
		}
		u.warnUnselectedNamespace(e)
		return object.Object{}
	case e.Resource.Name == "" && e.Object.Name() == "", // the API server's own records have no name
		u.skipClaimedLater(c):
		return object.Object{}
	}
	unknown, notes := e.Object.DropUnknown(), len(u.notes)
	if len(unknown) > 0 {
		u.notef("%s comes without fields that Kubernetes %s does not have: %s", escape(e.Title()), object.Kubernetes(), strings.Join(unknown, ", "))
	}
	u.Definition = func(object.Object) object.Object { return u.definitions[u.definitionKey(e.Resource)] }
	u.Warn = func(text string) { u.notef("%s %s", e.FullTitle(), escape(text)) }
	if uninstalledRelease(e.Object) {
		u.Warn("is an uninstalled Helm release, which helm upgrade refuses; for an earlier version, use --revision (keelson log lists them)")
	}
	u.warnFormer(c)
	if c.unseen != 0 {
		u.Warn(fmt.Sprintf("may be outdated: its deletion began in a gap of the history, so changes after revision %d are unknown", c.unseen))
	}
	if metadata := nested.Map(e.Object.Fields, "metadata"); len(c.stripped) > 0 {
		metadata["ownerReferences"] = append(nested.List(metadata, "ownerReferences"), c.stripped...)
	}
	u.mergeFinal(c, e)
	u.warnOfVersion(c, e)
	made, left := u.Make(e.Object)
	if left == "" && u.comesWithJob(e) {
		left = jobsOwnPods
	}
	if _, has := made.Fields["items"]; has && left == "" && !u.applying {
		left = resemblesList
	}
	if left != "" && c.named {
		u.refused = append(u.refused, e.FullTitle())
	}
	if u.leaveOut(c, e, left, earlier) {
		u.notes = u.notes[:notes] // they are about a manifest that is not used
		return object.Object{}
	}
	// Other contents can be restored into a namespace or definition that exists.
	if !c.exists && !hasContents(e.Resource) && (len(c.former) > 0 || c.replacement || len(c.missingClaims) > 0 || c.later.revision != 0) {
		u.replaces = append(u.replaces, e.Resource)
	}
	return made
}

// leaveOut reports whether a readable object is left out, and records why. left is the reason
// that its content gives, if any.
func (u *undeleter) leaveOut(c *candidate, e *objects.Entry, left string, earlier bool) bool {
	switch {
	case left != "" && earlier && (c.owner != "" || left != manifest.Ended): // routine turnover, such as the pods of a rollout
	case left != "" && earlier: // restoring it takes both reasons
		u.skip(left, e)
		u.skip(deletedEarlier, e)
	case left == manifest.Controlled && e.Resource.Kind == "Job":
		u.skip(interruptedRun, e)
	case left == manifest.Controlled && createdAtStart(e):
		u.skip(untilRestart, e)
	case left != "":
		u.skip(left, e)
	case c.tooOld:
		u.skip(beforeSince, e)
	case c.completed && !u.Include(manifest.Ended):
		u.skip(manifest.Ended, e)
	case earlier:
		u.skip(deletedEarlier, e)
	case c.doomed && !u.applying && u.deleting(&c.Version):
		u.skip(stillDeleting, e)
	case c.doomed && !u.applying:
		u.skip(uncollected, e)
	case c.terminating && !u.applying:
		u.skip(notGoneYet, e)
	case c.exists && !u.applying:
		u.skip(existsAgain, e)
	default:
		return false
	}
	return true
}

// warnOfVersion warns if the version to restore may not be the one that the user expects.
func (u *undeleter) warnOfVersion(c *candidate, e *objects.Entry) {
	if c.caveat != "" {
		u.Warn(c.caveat)
	}
	if !hasContents(e.Resource) && !c.exists && !c.doomed && nested.String(e.Object.Fields, "metadata", "deletionTimestamp") != "" {
		u.Warn("was already being deleted in the version that is restored; if that deletion was intended, delete it again")
		if _, compacted := u.Revisions(); c.Revision <= compacted {
			u.Warn("may have owned objects that are missing, because the start of its deletion is compacted; " + u.OlderAdvice("them"))
		}
	}
	if e.Resource.Kind == "PersistentVolume" && !c.exists && !u.pastVersion &&
		nested.String(e.Object.Fields, "spec", "persistentVolumeReclaimPolicy") == "Delete" {
		u.Warn("has the reclaim policy Delete, so its storage may have been deleted with it")
	}
}

// decodeCandidate decodes c, and sets the error if too little of it can be restored or shown.
func (u *undeleter) decodeCandidate(c *candidate) *objects.Entry {
	decode := u.DecodeEntry
	if u.applying {
		decode = u.Peek
	}
	e := decode(&c.Version)
	if e.Err == nil && u.Masks(e.Key, e.Object) && e.Object.StoredAs() != "v1 Secret" {
		e.Object, e.Err = object.Object{}, objects.ErrHiddenSecret // damage may have moved the data into the kind
	}
	if e.Err == nil && len(e.Object.Unknown) > 0 && (e.Resource.Kind == "" || slices.Contains(e.Object.Unknown, "2")) {
		// Field 2 is the spec. The rest would be an empty shell of the object.
		e.Err = fmt.Errorf("keelson cannot decode the kind %s of %s", escape(e.Object.Kind()), escape(e.Object.APIVersion()))
	}
	return e
}

// comesWithJob reports whether e is a pod of a Job among the candidates. A restored Job selects
// pods by its new UID, so it would disown this one and start another.
func (u *undeleter) comesWithJob(e *objects.Entry) bool {
	return e.Resource.Kind == "Pod" && slices.ContainsFunc(nested.List(e.Object.Fields, "metadata", "ownerReferences"), func(ref any) bool {
		job := u.byKey[u.Prefix+"jobs/"+e.Namespace+"/"+nested.String(ref, "name")]
		return job != nil && job.uid == nested.String(ref, "uid") && nested.Get[bool](ref, "controller")
	})
}

func (u *undeleter) skip(reason string, e *objects.Entry) {
	if u.skipped[reason] == nil {
		u.skipped[reason] = make(map[string][]string)
	}
	kind := cmp.Or(e.Object.Kind(), e.Resource.Kind, e.Resource.Name, "of unknown kind")
	u.skipped[reason][kind] = append(u.skipped[reason][kind], e.FullTitle())
}

// checkKey returns an error if creating an object would not restore its key.
func (u *undeleter) checkKey(e *objects.Entry) error {
	if name := e.Object.Name(); e.Resource.Name != "" && name != "" && !objects.KeyNames(e.Key, e.Object.Namespace(), name) {
		return errors.New("its key holds an object with another name or namespace")
	}
	namespaced := e.Resource.Kind != "" && e.Resource.Namespaced || nested.String(u.definitions[u.definitionKey(e.Resource)].Fields, "spec", "scope") == "Namespaced"
	if namespaced && e.Namespace != "" && e.Object.Namespace() == "" { // kubectl would create it in the namespace of its context
		return objects.ErrNoNamespace
	}
	return nil
}

// warnUnselectedNamespace warns if the selector leaves out a namespace but selects objects in it.
func (u *undeleter) warnUnselectedNamespace(e *objects.Entry) {
	if e.Resource.Group != "" || e.Resource.Name != "namespaces" {
		return
	}
	for _, c := range u.candidates {
		if u.ParseKey(&c.Version).Namespace == e.Name && u.Labels.Matches(u.Peek(&c.Version).Object) {
			u.notef("%s does not match the label selector; if it is gone, first restore it without -l and with --no-contents", e.FullTitle())
			return
		}
	}
}
