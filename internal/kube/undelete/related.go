package undelete

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path"
	"slices"

	"github.com/keelson-io/keelson/internal/base/shellquote"
	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/activity/writers"
	"github.com/keelson-io/keelson/internal/kube/object"
	"github.com/keelson-io/keelson/internal/kube/query"
)

const (
	definitionsPrefix = "apiextensions.k8s.io/customresourcedefinitions/"
	storageUnknown    = "whether claims or volumes were deleted too"
)

// relation names the keys whose histories a rule needs in the index.
type relation struct {
	within  []past.Range
	keys    func(*candidate) []string
	unknown string // what a warning says cannot be told without them; empty if no plan is possible
	always  bool   // warn even if the user may just not read them
}

func (p *planner) relations() []relation {
	own := func(needed func(*candidate) bool) func(*candidate) []string {
		return func(c *candidate) []string { return when(needed(c), c.key) }
	}
	parent := func(kind, within string) relation {
		return relation{
			within: append(p.under(within), p.under(parents[kind].prefix)...),
			keys: func(c *candidate) []string {
				return when(c.resource.Kind == kind && p.parentKey(c) != "", c.key, p.parentKey(c))
			},
			unknown: "whether controllers recreate the skipped endpoints and ReplicaSets",
		}
	}
	return []relation{
		{within: p.under("persistentvolumes/"), keys: p.otherVolume, unknown: storageUnknown},
		{ // for laterBinding
			within:  p.under("persistentvolume"), // volumes and claims
			keys:    own(func(c *candidate) bool { return p.pastVersion() && isStorage(c.resource) }),
			unknown: storageUnknown,
		},
		{ // for mergeFinal
			within:  append(p.under(""), p.OpenShift("").Selection().Ranges...),
			keys:    own(func(c *candidate) bool { return !p.pastVersion() && !c.latest }),
			unknown: "which objects were changed during the deletion",
		},
		{ // for successors
			within:  p.under(""),
			keys:    own(func(c *candidate) bool { return c.owner != "" && p.Apply || isJob(c.resource) }),
			unknown: "what happened after an earlier restore",
		},
		parent("Endpoints", "services/endpoints/"), parent("EndpointSlice", "endpointslices/"), parent("ReplicaSet", "replicasets/"),
		{within: p.under("pods/"), keys: p.owningPods, unknown: "which claims belong to ephemeral volumes", always: true},
		{within: p.under(definitionsPrefix), keys: p.otherDefinition}, // if they are hidden, a manifest keeps its version and status
	}
}

func when(needed bool, keys ...string) []string {
	if !needed {
		return nil
	}
	return keys
}

// indexRelated completes the index for all relations, in one scan of the ranges that the user may read.
func (p *planner) indexRelated(ctx context.Context) error {
	p.findMissingClaims(ctx)
	var pending []relation
	var ranges []past.Range
	var keys []string
	for _, r := range p.relations() {
		var needed []string
		for _, c := range p.candidates {
			needed = append(needed, r.keys(c)...)
		}
		if len(needed) == 0 {
			continue
		}
		switch denied := p.CheckRead(r.within); {
		case denied != nil && r.always:
			p.warnUnknown(r.unknown, denied)
		case denied == nil && slices.ContainsFunc(needed, func(key string) bool { return p.index[key] == nil }):
			pending, ranges, keys = append(pending, r), append(ranges, r.within...), append(keys, needed...)
		}
	}
	if err := p.loadKeys(ctx, past.PickAll, query.MergeRanges(ranges), keys...); err != nil {
		for _, r := range pending {
			if r.unknown == "" {
				return err
			}
			p.warnUnknown(r.unknown, err)
		}
	}
	p.findDefinitions()
	return nil
}

func (p *planner) warnUnknown(what string, err error) {
	if text := fmt.Sprintf("cannot tell %s: %s", what, err); !slices.Contains(p.plan.Warnings, text) {
		p.warnf("%s", text)
	}
}

// successors returns the writes of the objects that have replaced c. A second run must neither
// restore an owner reference that was removed from them, nor repeat a completed Job.
func (p *planner) successors(c *candidate) []*version {
	return slices.DeleteFunc(p.historyOf(c).writes(), func(v *version) bool { return v.created <= c.revision })
}

// parents has, by kind, the kind that decides whether a controller recreates an object.
var parents = map[string]struct{ kind, prefix string }{
	"Endpoints":     {"Service", "services/specs/"},
	"EndpointSlice": {"Service", "services/specs/"},
	"ReplicaSet":    {"Deployment", "deployments/"},
}

// parentKey returns the key of c's parent, or "".
func (p *planner) parentKey(c *candidate) string {
	parent, has := parents[c.resource.Kind]
	within := p.Prefix + parent.prefix + c.namespace + "/"
	if c.resource.Kind == "Endpoints" {
		return within + c.name
	}
	for _, ref := range c.ownerRefs {
		if owner := ownerOf(ref); has && owner.Kind == parent.kind {
			return within + owner.Name
		}
	}
	return ""
}

// stranded reports whether nothing recreates c, although it looks controlled: when it was deleted,
// its Service had no selector, or its Deployment's rollout was paused or unfinished.
func (p *planner) stranded(c *candidate) (stranded bool) {
	parent, end := p.parentKey(c), p.index[c.key].of(c).end
	for _, v := range p.index[parent].versions() {
		afterEnd := end != nil && cmp.Or(cmp.Compare(v.revision, end.revision), cmp.Compare(parent, c.key)) > 0
		if afterEnd || p.pastVersion() && v.revision > p.Revision {
			break
		}
		stranded = v.facts != nil && (v.held || v.noSelector)
	}
	return stranded
}

// owningPods returns the keys of the pods that own a claim, even if they are not restored with it.
func (p *planner) owningPods(c *candidate) (keys []string) {
	for _, ref := range c.ownerRefs {
		if owner := ownerOf(ref); c.resource.Kind == "PersistentVolumeClaim" && owner.Kind == "Pod" {
			keys = append(keys, p.Prefix+"pods/"+c.namespace+"/"+owner.Name)
		}
	}
	return keys
}

// owningPod returns one of them, reduced to its ephemeral volumes. It has no Fields if it is unknown.
func (p *planner) owningPod(c *candidate, uid string) (pod object.Object) {
	for _, key := range p.owningPods(c) {
		for _, v := range p.index[key].writes() {
			if v.uid == uid && v.err == nil {
				pod.Fields = map[string]any{"spec": map[string]any{"volumes": v.ephemeral}}
			}
		}
	}
	return pod
}

// definitionKey returns the key of the definition that a custom resource would have.
func (p *planner) definitionKey(r object.Resource) string {
	return p.Prefix + definitionsPrefix + r.Name + "." + r.Group
}

// otherDefinition returns the key of a custom resource's definition, unless that is restored with it.
func (p *planner) otherDefinition(c *candidate) []string {
	key := p.definitionKey(c.resource)
	return when(writers.IsCustom(c.resource) && (p.byKey[key] == nil || p.byKey[key].exists()), key)
}

// findDefinitions finds the definitions that the custom resources will be created under: those
// that are restored with them, or else the newest ones.
func (p *planner) findDefinitions() {
	restored := make(map[string]bool)
	for _, c := range p.candidates {
		if writers.IsCustom(c.resource) {
			restored[p.definitionKey(c.resource)] = p.otherDefinition(c) == nil
		}
	}
	for _, key := range slices.Sorted(maps.Keys(restored)) {
		if restored[key] {
			p.definitions[key] = p.decode(p.byKey[key]).Object
			continue
		}
		p.definitions[key] = p.lastWritten(key)
		if name := path.Base(key); p.index[key].last().end != nil {
			p.warnf("the definition %s was deleted as well; to restore it, run keelson undelete %s on the same source",
				escape(name), escape(shellquote.Word("crd/"+name)))
		}
	}
}
