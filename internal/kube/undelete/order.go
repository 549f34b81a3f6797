package undelete

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/keelson-io/keelson/internal/kube/manifest"
	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/object"
)

// order sorts the candidates so that they can be created one after the other. Dependents precede
// their owners and syncs, whose controllers would otherwise create new ones.
func (p *planner) order() {
	byID, held := make(map[string]*candidate), make(map[string]bool)
	for _, c := range p.candidates {
		held[c.uid] = c.held && !c.exists() && c.uid != ""
		for _, id := range c.ties.IDs {
			byID[id] = c
		}
	}
	p.maker.Holds = func(uid string) bool { return held[uid] }
	place := func(c *candidate) object.Resource {
		if held[c.owner] && c.resource.Kind == "Pod" {
			return object.Resource{Group: "apps", Name: "controllerrevisions"}
		}
		return c.resource
	}
	depth := func(c *candidate) (n int) {
		for ; c != nil && n < 10; n++ { // references can form a cycle
			above := cmp.Or(c.owner, cmp.Or(c.ties.Trackers...))
			if c.owner == "" && byID[above] == nil {
				break
			}
			c = byID[above]
		}
		return n
	}
	slices.SortStableFunc(p.candidates, func(a, b *candidate) int {
		return cmp.Or(manifest.Compare(place(a), place(b)), cmp.Compare(depth(b), depth(a)))
	})
	p.advanceQuotas()
}

// advanceQuotas moves quotas ahead of the workloads, so that they limit what controllers create.
// Pods move ahead of them, because a quota may refuse a pod that is older. A quota stays last, with
// a warning, if it would refuse a workload, or if kubectl gets it, which does not wait for it.
func (p *planner) advanceQuotas() {
	core := func(c *candidate, kind string) bool { return c.resource.Group == "" && c.resource.Kind == kind }
	first := slices.IndexFunc(p.candidates, func(c *candidate) bool {
		return manifest.Compare(c.resource, object.Resource{Group: "apps", Name: "replicasets"}) >= 0 && !core(c, "Pod")
	})
	if first < 0 || manifest.Compare(p.candidates[first].resource, object.Resource{Name: "resourcequotas"}) >= 0 {
		return
	}
	rest, place := p.candidates[first:], make(map[*candidate]int)
	for _, c := range rest {
		if !core(c, "ResourceQuota") {
			continue
		}
		const late = "is created after the workloads, so it may not limit the pods that they create at first"
		switch exceeded := exceededCount(p.decode(c).Object); {
		case exceeded != "":
			c.caveat = late + "; it would refuse the workloads, which exceeded " + exceeded
		case !p.Apply:
			c.caveat = late + "; to enforce it from the start, use --apply instead of kubectl"
		default:
			place[c] = -1
		}
	}
	if len(place) == 0 {
		return
	}
	for _, c := range rest {
		if core(c, "Pod") {
			place[c] = -2
		}
	}
	slices.SortStableFunc(rest, func(a, b *candidate) int { return cmp.Compare(place[a], place[b]) })
}

// exceededCount returns a quota's limit on the number of workloads, or of other objects outside
// the core group, that its usage exceeded; "" if there is none.
func exceededCount(quota object.Object) string {
	number := func(path ...string) float64 {
		n, _ := strconv.ParseFloat(strings.NewReplacer("k", "e3", "M", "e6").Replace(nested.String(quota.Fields, path...)), 64)
		return n // 0 for other suffixes, so that the quota stays last
	}
	for _, name := range slices.Sorted(maps.Keys(nested.Map(quota.Fields, "spec", "hard"))) {
		counts := strings.HasPrefix(name, "count/") && strings.Contains(name, ".") || strings.HasSuffix(name, "replicationcontrollers")
		if counts && number("status", "used", name) > number("spec", "hard", name) {
			return name
		}
	}
	return ""
}
