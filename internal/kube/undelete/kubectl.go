package undelete

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"

	"github.com/keelson-io/keelson/internal/kube/apply"
	"github.com/keelson-io/keelson/internal/kube/manifest"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/object"
	"github.com/keelson-io/keelson/internal/kube/query"
)

// Manifest is an object for kubectl create or kubectl replace.
type Manifest struct {
	Title string
	Text  []byte
}

// planKubectl makes the manifests, and returns warnings about what kubectl cannot restore.
func (p *planner) planKubectl(ctx context.Context) (limits []string, err error) {
	current, err := p.readCurrent(ctx)
	if err != nil {
		return nil, err
	}
	volumes, err := p.readVolumes(ctx)
	if err != nil {
		return nil, err
	}
	var sum shortfalls
	for _, c := range p.candidates {
		now := current[c]
		p.maker.Exists = func(object.Object) bool { return now != nil && !now.deleting }
		p.maker.Lives = func(owner manifest.Owner) bool { return p.ownerExists(ctx, c.namespace, owner) }
		p.maker.Bound = func(namespace, name, uid string) bool { return p.stillBound(ctx, c, namespace, name, uid) }
		p.maker.Retained = func(volume string) bool {
			keeps, note := volumes.keepsVolume(volume, p.decode(c), p.volumeAdvice(c))
			if note != "" {
				p.warnf("%s", note)
			}
			return keeps
		}
		e, made := p.prepare(ctx, c)
		if made.Fields == nil {
			continue
		}
		if now != nil {
			p.keepRestoredOwners(c, now, made)
			p.warnFinalizers(now, made)
		}
		if manifest.BuiltinKind(made) == "PersistentVolume" {
			volumes.restoring(e)
		}
		if dropLastApplied(made) {
			sum.unrecorded++
		}
		if made.IsSecret() && !p.ShowSecrets {
			blockMasked(made)
		}
		text, err := p.encode(made)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", escape(c.key), err)
		}
		p.count(&sum, e, made)
		p.plan.Manifests = append(p.plan.Manifests, Manifest{e.FullTitle(), text})
	}
	return p.describe(sum), nil
}

// readCurrent reads the objects that kubectl replace would overwrite with past versions. It fails if that
// would harm a volume. Only a server is asked; see ownerExists.
func (p *planner) readCurrent(ctx context.Context) (map[*candidate]*facts, error) {
	current := make(map[*candidate]*facts)
	for _, c := range p.candidates {
		volume := c.resource.Kind == "PersistentVolume" && c.selected && !c.exists()
		if !p.Server || !p.pastVersion() && !volume {
			continue
		}
		now, err := p.read(ctx, c.key, 0)
		if err == nil && now != nil && volume {
			err = checkVolumeRollback(p.decode(c), now, max(c.revision, p.Revision))
		}
		if err != nil {
			return nil, err
		}
		if now == nil || !p.pastVersion() {
			continue
		}
		if current[c] = factsOf(p.Store, now); current[c].deleting {
			p.warnf("%s is being deleted, which cannot be canceled; kubectl replace can remove its finalizers and so delete it at once; "+
				"wait until it is gone, then use --apply%s", now.FullTitle(), retainAdvice(c.resource))
		}
	}
	return current, nil
}

// stillBound reports whether a claim exists, or a volume is still bound to it while it terminates.
func (p *planner) stillBound(ctx context.Context, volume *candidate, namespace, name, uid string) bool {
	if !p.Server {
		p.maker.Warn("is printed without the UID of its claim, for kubectl create; kubectl replace would unbind a volume that is in use")
		return false
	}
	if e, err := p.read(ctx, volume.key, 0); err == nil && e != nil {
		if now := e.Object; nested.String(now.Fields, "status", "phase") == "Bound" && claimUID(now) == uid && !deleting(now) {
			return true
		}
	}
	return p.ownerExists(ctx, namespace, manifest.Owner{APIVersion: "v1", Kind: "PersistentVolumeClaim", Name: name, UID: uid})
}

// keepRestoredOwners gives the manifest of a past version the references that the object has now to
// the successors of its owners. kubectl replace would remove them otherwise.
func (p *planner) keepRestoredOwners(c *candidate, now *facts, made object.Object) {
	for _, ref := range now.ownerRefs {
		owner := ownerOf(ref)
		succeeds := func(old any) bool { return ownerOf(old).Kind == owner.Kind && ownerOf(old).Name == owner.Name }
		if slices.ContainsFunc(c.ownerRefs, succeeds) && !slices.ContainsFunc(model.Owners(made.Fields), succeeds) && p.maker.Lives(owner) {
			model.SetOwners(made.Fields, append(model.Owners(made.Fields), ref))
		}
	}
}

// warnFinalizers names the finalizers that a rollback to made would remove.
func (p *planner) warnFinalizers(now *facts, made object.Object) {
	var lost []string
	for _, finalizer := range now.finalizers {
		if name := nested.String(finalizer); !slices.Contains(model.Finalizers(made.Fields), any(name)) {
			lost = append(lost, name)
		}
	}
	if len(lost) > 0 && !now.deleting {
		p.maker.Warn("has finalizers that this version lacks, and kubectl replace removes them: " + strings.Join(lost, ", "))
	}
}

// dropLastApplied removes the record of the last kubectl apply, and reports whether there was one.
// kubectl create and replace would overwrite it with the whole manifest, and the next apply would
// then remove every field that its file lacks, such as a generated password.
func dropLastApplied(made object.Object) bool {
	metadata := nested.Map(made.Fields, "metadata")
	annotations := nested.Map(metadata, "annotations")
	_, had := annotations[apply.LastApplied]
	if delete(annotations, apply.LastApplied); len(annotations) == 0 {
		delete(metadata, "annotations")
	}
	return had
}

// blockMasked makes the API server refuse a Secret that has only masked annotations, as it
// refuses masked data, which is not base64.
func blockMasked(secret object.Object) {
	annotations := slices.Collect(maps.Values(nested.Map(secret.Fields, "metadata", "annotations")))
	if len(nested.Map(secret.Fields, "data")) == 0 && slices.Contains(annotations, any(query.Masked)) {
		secret.Fields["data"] = map[string]any{"needs-show-secrets": query.Masked}
	}
}

// shortfalls counts the manifests that kubectl cannot restore completely.
type shortfalls struct {
	secrets, definitions, ownerless, statusless, immutable, unrecorded int

	applied []string // the objects that server-side apply manages
}

func (p *planner) count(sum *shortfalls, e *query.Entry, made object.Object) {
	stored := e.Object.Fields
	if len(model.Owners(made.Fields)) < len(model.Owners(e.Object.Fields)) {
		sum.ownerless++
	}
	if apply.Applied(stored) {
		sum.applied = append(sum.applied, e.FullTitle())
	}
	switch manifest.BuiltinKind(made) {
	case "HorizontalPodAutoscaler":
		if apply.ScaledToZero(stored) != nil {
			p.maker.Warn("had scaled its workload to zero; " +
				"if kubectl creates it, the workload stays at zero until you scale it up, so use --apply instead")
		}
	case "":
		if apply.HasStatus(stored) && made.Fields["status"] == nil {
			sum.statusless++
		}
	case "Secret":
		sum.secrets++
	case "Job", "Pod":
		sum.immutable++
	case "CustomResourceDefinition":
		if _, used := p.definitions[e.Key]; used {
			sum.definitions++
		}
	case "ServiceAccount":
		if made.Name() == "default" {
			p.warnf("every namespace gets a ServiceAccount default automatically; to restore its settings in namespace %s, use --apply",
				escape(e.Namespace))
		}
	}
}

func (p *planner) describe(sum shortfalls) (warnings []string) {
	warnf := func(format string, args ...any) { warnings = append(warnings, fmt.Sprintf(format, args...)) }
	if sum.secrets > 0 && !p.ShowSecrets {
		warnf("the values of %s are masked; to restore them, add --show-secrets", query.Count(sum.secrets, "Secret", "Secrets"))
	}
	if sum.unrecorded > 0 {
		warnf("%s printed without the record of the last kubectl apply, so the next apply removes no fields; "+
			"see docs/undelete.md#restore-with-kubectl", query.Count(sum.unrecorded, "object is", "objects are"))
	}
	if len(sum.applied) > 0 {
		warnf("if kubectl creates these objects, server-side apply can no longer remove their fields; "+
			"to restore their field managers, use --apply instead:\n  %s",
			strings.Join(sum.applied, "\n  "))
	}
	if sum.ownerless > 0 && (p.pastVersion() || !p.Server) { // see ownerExists
		warnf("%s printed without references to owners; kubectl replace removes these links from objects that exist, "+
			"and --apply restores them for objects that are gone, if the owners exist or are restored too", query.Count(sum.ownerless, "object is", "objects are"))
	} else if sum.ownerless > 0 {
		warnf("%s printed without references to deleted owners; "+
			"to restore these links, restore the objects with their owners, and use --apply instead of kubectl", query.Count(sum.ownerless, "object is", "objects are"))
	}
	if sum.statusless > 0 {
		warnf("%s printed without a status; to restore it, use --apply instead of kubectl",
			query.Count(sum.statusless, "custom resource is", "custom resources are"))
	}
	if sum.immutable > 0 && p.pastVersion() {
		warnf("kubectl replace refuses Jobs and pods, whose specs are immutable; " +
			"to go back to this version, delete the Job or pod and use kubectl create, which runs it again")
	}
	if sum.definitions > 0 {
		warnf("an API server needs a moment to serve a new definition; if kubectl does not find its resources, run the command again")
	}
	return warnings
}

func (p *planner) encode(o object.Object) ([]byte, error) {
	if p.JSON {
		return o.JSON()
	}
	return printableYAML(o)
}

// printableYAML returns a manifest in which YAML's merge key and characters that change the
// direction of text are escaped. The YAML library escapes only control characters, so each gets
// one as a stand-in.
func printableYAML(o object.Object) ([]byte, error) {
	turns := func(r rune) bool { return unicode.Is(unicode.Bidi_Control, r) }
	text, err := o.YAML()
	if err != nil || !bytes.Contains(text, []byte("<<:")) && !bytes.ContainsFunc(text, turns) {
		return text, err
	}
	mark := rand.Text()
	var replace func(value any) any
	replace = func(value any) any {
		switch value := value.(type) {
		case string:
			if strings.HasPrefix(value, "\ufeff") { // the library escapes all of such a string, and would garble a stand-in
				return value
			}
			var b strings.Builder
			for _, r := range value {
				if value == "<<" || turns(r) {
					fmt.Fprintf(&b, "\x01%s%04x", mark, r)
				} else {
					b.WriteRune(r)
				}
			}
			return b.String()
		case []any:
			for i := range value {
				value[i] = replace(value[i])
			}
		case map[string]any:
			replaced := make(map[string]any, len(value))
			for name, v := range value {
				replaced[fmt.Sprint(replace(name))] = replace(v)
			}
			return replaced
		}
		return value
	}
	text, err = object.Object{Fields: nested.Map(replace(o.Fields))}.YAML()
	return bytes.ReplaceAll(text, []byte(`\x01`+mark), []byte(`\u`)), err
}
