package inspect

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/base/nested"
	"github.com/keelson-io/keelson/internal/kube/objects"
	"github.com/keelson-io/keelson/pkg/past"
	"github.com/keelson-io/keelson/pkg/past/change"
)

// teardownFields are those that change in the course of any deletion.
var teardownFields = []string{
	"apiVersion", "status", "spec.finalizers", "metadata.finalizers", "metadata.ownerReferences", "metadata.deletionTimestamp", "metadata.deletionGracePeriodSeconds",
}

// readFinalVersions finds the last version of each candidate that was written while it, or its
// namespace or definition, was being deleted. A chosen revision is restored exactly.
func (u *undeleter) readFinalVersions(ctx context.Context) error {
	if u.pastVersion || len(u.candidates) == 0 {
		return nil
	}
	s := append(objects.Targets{{Range: past.Prefix(u.Prefix)}}, u.OpenShift("")...).Selection()
	s.Match = func(key []byte) bool { return u.byKey[string(key)] != nil }
	return u.Versions(ctx, s, func(v *past.Version) error {
		c := u.byKey[string(v.Key)]
		if !v.Deleted && v.Created == c.Created && v.Revision > c.Revision && !uninstalledRelease(u.Peek(v).Object) {
			c.final = &past.Version{Key: c.Key, Value: bytes.Clone(v.Value), Revision: v.Revision}
		}
		return nil
	})
}

// mergeFinal gives e the later changes that protect data, and warns of the others. Those may be
// part of the teardown, such as scaling to zero or releasing a volume.
func (u *undeleter) mergeFinal(c *candidate, e *objects.Entry) {
	if c.final == nil {
		return
	}
	warn := func(text string) {
		if !c.exists {
			u.Warn("was changed during the deletion; " + text + "; for another version, undelete it by name with --revision (keelson log lists them)")
		}
	}
	merged, final := u.Peek(&c.Version).Object, u.Peek(c.final)
	if final.Err != nil || final.Object.Kind() != merged.Kind() {
		warn("its last version cannot be read, so an earlier one is restored")
		return
	}
	before := u.Peek(&c.Version).Object.Fields
	takeProtective(c.resource.Kind, merged.Fields, final.Object.Fields)
	if taken := changedPaths(before, merged.Fields); taken != "" {
		warn("it is restored with the later values of " + taken)
	}
	if left := changedPaths(merged.Fields, final.Object.Fields); left != "" {
		warn("it is restored WITHOUT the changes to " + left)
	}
	if !u.applying && u.Masks(e.Key, final.Object) {
		final.Object.Mask()
	}
	takeProtective(c.resource.Kind, e.Object.Fields, final.Object.Fields)
}

// takeProtective copies the policy Retain and newer data. Entries that were removed stay.
func takeProtective(kind string, fields, final map[string]any) {
	switch kind {
	case "PersistentVolume":
		const policy = "persistentVolumeReclaimPolicy"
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
