package undelete

import (
	"maps"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/kube/change"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/query"
)

// teardownFields are those that change in the course of any deletion.
var teardownFields = []string{
	"apiVersion", "status", "spec.finalizers", "metadata.finalizers", "metadata." + model.OwnersField,
	"metadata.deletionTimestamp", "metadata.deletionGracePeriodSeconds",
}

// mergeFinal gives e the later changes that protect data, and warns of the others. Those may be
// part of the teardown, such as scaling to zero or releasing a volume. A chosen revision is restored exactly.
func (p *planner) mergeFinal(c *candidate, e *query.Entry) {
	last := p.index[c.key].of(c).final
	foreign := !strings.HasPrefix(c.key, p.Prefix) && !p.OpenShift("").Match([]byte(c.key))
	if p.pastVersion() || foreign || last == nil || last.revision <= c.revision {
		return
	}
	warn := func(text string) {
		if !c.exists() {
			p.maker.Warn("was changed during the deletion; " + text + "; for another version, " +
				"undelete it by name with --revision (keelson log lists them)")
		}
	}
	merged, final := p.decode(c).Object, p.Peek(last.stored(c.key))
	if final.Err != nil || final.Object.Kind() != merged.Kind() {
		warn("its last version cannot be read, so an earlier one is restored")
		return
	}
	before := p.decode(c).Object.Fields
	takeProtective(c.resource.Kind, merged.Fields, final.Object.Fields)
	if taken := changedPaths(before, merged.Fields); taken != "" {
		warn("it is restored with the later values of " + taken)
	}
	if left := changedPaths(merged.Fields, final.Object.Fields); left != "" {
		warn("it is restored WITHOUT the changes to " + left)
	}
	if !p.Apply && p.Masks(e.Key, final.Object) {
		final.Object.Mask()
	}
	takeProtective(c.resource.Kind, e.Object.Fields, final.Object.Fields)
}

// takeProtective copies the policy Retain and newer data. Entries that were removed stay.
func takeProtective(kind string, fields, final map[string]any) {
	switch kind {
	case "PersistentVolume":
		const policy = model.ReclaimPolicyField
		if spec := nested.Map(fields, "spec"); spec != nil && nested.String(final, "spec", policy) == "Retain" {
			spec[policy] = "Retain"
		}
	case "Secret", "ConfigMap":
		for name, other := range map[string]string{"data": "binaryData", "binaryData": "data"} {
			later := nested.Map(final, name)
			if len(later) == 0 {
				continue
			}
			all := make(map[string]any)
			maps.Copy(all, nested.Map(fields, name))
			maps.Copy(all, later)
			fields[name] = all
			for entry := range later { // the API server refuses an entry that is in both
				delete(nested.Map(fields, other), entry)
			}
		}
	}
}

// changedPaths lists the fields that differ, apart from teardownFields.
func changedPaths(before, after map[string]any) string {
	var paths []string
	for _, f := range change.Compare(before, after) {
		if !slices.ContainsFunc(teardownFields, func(name string) bool {
			return f.Path == name || strings.HasPrefix(f.Path, name+".") || strings.HasPrefix(f.Path, name+"[")
		}) {
			paths = append(paths, f.Path)
		}
	}
	return strings.Join(paths, ", ")
}
