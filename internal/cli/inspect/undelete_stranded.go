package inspect

import (
	"context"
	"maps"
	"slices"

	"github.com/keelson-io/keelson/internal/base/nested"
	"github.com/keelson-io/keelson/internal/kube/objects"
	"github.com/keelson-io/keelson/pkg/past"
	"github.com/keelson-io/keelson/pkg/past/manifest"
)

// parentKey returns the key of the Service or Deployment that decides whether a controller recreates c, or "".
func (u *undeleter) parentKey(c *candidate) string {
	parents := map[string][2]string{"EndpointSlice": {"Service", "services/specs/"}, "ReplicaSet": {"Deployment", "deployments/"}}
	parent, owned := parents[c.resource.Kind]
	if !owned && c.resource.Kind != "Endpoints" {
		return ""
	}
	e := u.Peek(&c.Version)
	if !owned {
		return u.Prefix + "services/specs/" + e.Namespace + "/" + e.Name
	}
	for _, ref := range nested.List(e.Object.Fields, "metadata", "ownerReferences") {
		if nested.String(ref, "kind") == parent[0] {
			return u.Prefix + parent[1] + e.Namespace + "/" + nested.String(ref, "name")
		}
	}
	return ""
}

// markStranded marks the candidates that look controlled, but that nothing recreates: when they were
// deleted, their Service had no selector, or their Deployment's rollout was paused or unfinished.
func (u *undeleter) markStranded(ctx context.Context) error {
	children, deleted := make(map[string][]*candidate), make(map[*candidate]bool)
	kinds := make(map[string]past.Range)
	for _, c := range u.candidates {
		if key := u.parentKey(c); key != "" {
			children[key] = append(children[key], c)
			for _, prefix := range []string{c.resource.Prefix, u.ParseKey(&past.Version{Key: []byte(key)}).Resource.Prefix} {
				kinds[prefix] = past.Prefix(u.Prefix + prefix + "/")
			}
		}
	}
	if len(children) == 0 {
		return nil
	}
	s := past.In(slices.Collect(maps.Values(kinds))...)
	s.Match = func(key []byte) bool { return children[string(key)] != nil || u.byKey[string(key)] != nil }
	return u.Versions(ctx, s, func(v *past.Version) error {
		if u.pastVersion && v.Revision > u.revision {
			return nil
		}
		if c := u.byKey[string(v.Key)]; c != nil && v.Deleted && v.Revision > c.Revision {
			deleted[c] = true
		}
		stranded := false
		if !v.Deleted && children[string(v.Key)] != nil {
			parent := u.Peek(v).Object
			spec := nested.Map(parent.Fields, "spec")
			stranded = manifest.Held(parent) || parent.Kind() == "Service" && len(nested.Map(spec, "selector")) == 0
		}
		for _, c := range children[string(v.Key)] {
			if !deleted[c] {
				c.stranded = stranded
			}
		}
		return nil
	})
}

// createdAtStart reports whether e is the APIService of a built-in API. Undelete still skips these,
// because kube-apiserver deletes them itself when it stops serving a version.
func createdAtStart(e *objects.Entry) bool {
	return e.Resource.Kind == "APIService" && nested.String(e.Object.Fields, "metadata", "labels", "kube-aggregator.kubernetes.io/automanaged") == "onstart"
}
