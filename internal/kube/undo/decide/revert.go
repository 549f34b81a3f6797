package decide

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/kube/change"
	"github.com/keelson-io/keelson/internal/kube/gitops"
	"github.com/keelson-io/keelson/internal/kube/manifest"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/object"
)

// reversion is an object on its way back to an earlier version.
type reversion struct {
	now, target map[string]any
	kept        []kept
}

// kept names fields that stay as they are, although they have changed.
type kept struct {
	reason Reason
	fields string
}

// Reverted returns the target for the current object as the API server serves it.
func (it *item) Reverted(current map[string]any) map[string]any { return it.revert(current).target }

func (it *item) revert(now map[string]any) *reversion {
	from, to := it.view(now), it.view(it.Then.Fields)
	r := &reversion{now: now, target: nested.Map(merge(now, from, to))}
	if !nested.Same(from, to) {
		it.keepWritersFields(r, from, to)
	}
	r.target = nested.Clone(r.target)
	r.take(now, "metadata", "annotations", ProtectAnnotation)
	if !it.request.includes(Suspended) {
		for _, path := range gitops.Restraints(it.resourceName(), now) {
			r.keep(Suspended, path...)
		}
	}
	if !it.request.includes(Finalizers) {
		r.keepFinalizers()
	}
	if !it.request.includes(Data) {
		r.protectData(&it.Object)
		it.keepMarks(r)
	}
	if !it.Replaced() && !slices.EqualFunc(model.Owners(it.Then.Fields), model.Owners(now), sameName) {
		r.kept = append(r.kept, kept{Owners, "metadata." + model.OwnersField})
	}
	r.target = nested.Clone(r.target)
	return r
}

// keepWritersFields keeps the fields of one more kind of writer at a time, so that each field gets its reason.
func (it *item) keepWritersFields(r *reversion, from, to map[string]any) {
	for i, reason := range writerReasons {
		before := r.target
		r.target = nested.Map(merge(r.now, from, it.withFieldsOf(writerReasons[:i+1], to, r.now)))
		if reason != Excluded {
			it.retake(r, to)
		}
		switch {
		case reason == Excluded, it.request.includes(Controlled):
		case it.scaling == byUndo:
			r.take(before, "spec", "replicas")
		case it.scaling == byAutoscaler && nested.Get[int64](r.now, "spec", "replicas") != 0: // at zero, an autoscaler is off
			r.take(r.now, "spec", "replicas")
		}
		if paths := ChangedPaths(before, r.target); paths != "" {
			r.kept = append(r.kept, kept{reason, paths})
		}
	}
}

// take gives the target the value that another version has in a field, and reports whether that changed it.
func (r *reversion) take(from map[string]any, path ...string) bool {
	value := Path(path).in(from)
	if nested.Same(value, Path(path).in(r.target)) {
		return false
	}
	r.target = nested.Map(Path(path).replace(r.target, value))
	if parent := path[:len(path)-1]; len(nested.Map(r.target, parent...)) == 0 && Path(parent).in(from) == nil {
		r.take(from, parent...)
	}
	return true
}

func (r *reversion) keep(reason Reason, path ...string) {
	if r.take(r.now, path...) {
		r.kept = append(r.kept, kept{reason, strings.Join(path, ".")})
	}
}

func (r *reversion) keepFinalizers() {
	metadata := nested.Map(r.target, "metadata")
	current, earlier := model.Finalizers(r.now), nested.List(metadata, "finalizers")
	for _, name := range current {
		if !slices.Contains(earlier, any(nested.String(name))) {
			metadata["finalizers"] = append(nested.List(metadata, "finalizers"), name)
			r.kept = append(r.kept, kept{Finalizers, "the finalizer " + nested.String(name)})
		}
	}
	if len(current) > 0 && len(nested.List(metadata, "finalizers")) == len(current) { // in their order
		metadata["finalizers"] = current
	}
}

// Manifest returns a copy of an object without what the control plane has chosen.
func Manifest(fields map[string]any) map[string]any {
	maker := manifest.Maker{Include: func(string) bool { return true }}
	made, _ := maker.Make(object.Object{Fields: fields})
	return made.Fields
}

// view returns the part of a version that undo restores.
func (c *Change) view(fields map[string]any) map[string]any {
	if c.custom() { // its status can be large, and has no effect on its manifest
		fields = maps.Clone(fields)
		delete(fields, "status")
	}
	made := Manifest(fields)
	delete(made, "status")
	delete(made, "apiVersion")
	for _, path := range gitops.Triggers(c.resourceName()) {
		r := reversion{target: made}
		r.take(nil, path...)
		made = r.target
	}
	if c.Is("Service") && (!c.Replaced() || nested.Same(c.Now.Fields["spec"], c.Then.Fields["spec"])) { // it gets its allocated ports back
		made["spec"] = fields["spec"]
	}
	return made
}

// Deviation names the fields in which the API server has stored something else than it was sent.
func (c *Change) Deviation(sent, stored map[string]any) string {
	return ChangedPaths(c.view(sent), c.view(stored))
}

// certificate matches the start of a certificate in PEM, plain or in base64.
var certificate = regexp.MustCompile(`-----BEGIN CERT|LS0tLS1CRUdJTiBDRVJU`)

// credentialNotes warns if going from now to target brings back a credential. now is nil for a deleted object.
func credentialNotes(now, target map[string]any) []string {
	secret := object.Object{Fields: target}.IsSecret() && target["type"] != "helm.sh/release.v1"
	for _, f := range change.Compare(now, target) {
		if certificate.MatchString(ValueText(f.After)) {
			return []string{"brings back an earlier certificate, which may have been rotated, revoked or have expired"}
		}
	}
	for name, value := range nested.Map(target, "data") {
		if secret && !nested.Same(value, nested.Map(now, "data")[name]) {
			return []string{"brings back earlier credentials, which may have been rotated or revoked"}
		}
	}
	return nil
}
