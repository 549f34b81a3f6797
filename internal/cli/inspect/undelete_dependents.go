package inspect

import (
	"context"
	"math"
	"slices"

	"github.com/keelson-io/keelson/pkg/past"
)

// workloadData lists the dependents that a workload's controller cannot bring back.
var workloadData = []string{"PersistentVolumeClaim", "Secret", "ConfigMap", "Service"}

// collectDependents adds what the garbage collector deleted with custom resources and
// workloads. Their controllers would replace it with empty volumes, new passwords or another
// version. A namespace already comes with these objects.
func (u *undeleter) collectDependents(ctx context.Context) error {
	since := make(map[string]int64) // by UID, an owner's next write: its deletion began no earlier
	roots, namespaces := make(map[string]*candidate), make(map[string]bool)
	dataOnly := make(map[string]bool) // by UID, the workloads whose controllers recreate the rest
	for key, c := range u.byKey {
		namespace := u.parseKey(&c.Version).namespace
		custom := c.resource.Name != "" && c.resource.Kind == ""
		dataOnly[c.uid] = !custom && !c.held && (c.resource.Group == "apps" || c.resource.Group == "batch")
		if (custom || c.held || dataOnly[c.uid]) && c.uid != "" && !c.earlier && u.byKey[u.prefix+"namespaces/"+namespace] == nil && u.labels.matches(u.peek(&c.Version).object) {
			roots[key], namespaces[namespace], since[c.uid] = c, true, math.MaxInt64
		}
	}
	if len(roots) == 0 {
		return nil
	}
	s := past.In(past.Prefix(u.prefix))
	s.Match = func(key []byte) bool { return roots[string(key)] != nil }
	err := u.Versions(ctx, s, func(v *past.Version) error {
		if c := roots[string(v.Key)]; v.Revision > c.Revision {
			since[c.uid] = min(since[c.uid], v.Revision)
		}
		return nil
	})
	if err != nil {
		return err
	}
	s.Match = func(key []byte) bool {
		e := u.parseKey(&past.Version{Key: key})
		return e.resource.Name != "" && !noisy(e.resource) && u.byKey[e.key] == nil && (namespaces[""] || namespaces[e.namespace])
	}
	others := &undeleter{objectReader: u.objectReader, byKey: make(map[string]*candidate)}
	deleted := make(map[*candidate]int64)
	if !u.live {
		err := u.Live(ctx, s, 0, func(v *past.Version) error { deleted[others.add(v)] = math.MaxInt64; return nil })
		if err != nil {
			return err
		}
	}
	newest, _ := u.Revisions()
	_, err = others.collectDeleted(ctx, s, newest, func(deletion) bool { return true }, func(c *candidate, d deletion) {
		c.exists, deleted[c] = d.exists, d.revision
	})
	for found := true; found; { // dependents have dependents
		found = false
		for _, c := range others.candidates {
			if dataOnly[c.owner] && !slices.Contains(workloadData, c.resource.Kind) {
				continue
			}
			if began, owned := since[c.owner]; owned && c.uid != "" && deleted[c] >= began && u.byKey[string(c.Key)] == nil {
				u.byKey[string(c.Key)], u.candidates = c, append(u.candidates, c)
				since[c.uid], found = began, true
			}
		}
	}
	return err
}
