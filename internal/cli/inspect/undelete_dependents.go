package inspect

import (
	"context"
	"math"
	"slices"

	"github.com/keelson-io/keelson/internal/nested"
	"github.com/keelson-io/keelson/pkg/past"
)

// workloadData lists the kinds whose loss a controller would hide by creating new ones.
var workloadData = []string{"PersistentVolumeClaim", "Secret", "ConfigMap", "Service"}

// workloads lists the built-in kinds that run pods.
var workloads = []string{"Deployment", "StatefulSet", "DaemonSet", "ReplicaSet", "ReplicationController", "CronJob", "Job"}

// collectOwned adds dependents, and the contents of the namespaces and definitions among them.
func (u *undeleter) collectOwned(ctx context.Context) error {
	for {
		before := len(u.candidates)
		if err := u.collectDependents(ctx); err != nil {
			return err
		}
		dependents := slices.Clone(u.candidates[before:])
		before = len(u.candidates)
		for _, c := range dependents {
			t := target{Range: past.Key(string(c.Key)), label: fullTitle(u.parseKey(&c.Version))}
			if within := u.contents(t); within != nil && (!c.doomed || u.deleting(&c.Version)) {
				if err := u.collectWithContents(ctx, t, *within, 0); err != nil {
					u.notef("the contents of %s may be missing: %s", t.label, err)
				}
			}
		}
		if len(u.candidates) == before {
			return nil
		}
	}
}

// noteNoContents warns of namespaces and definitions that were selected by type or label.
func (u *undeleter) noteNoContents(selected []*candidate) {
	for _, c := range selected {
		if e := u.peek(&c.Version); hasContents(c.resource) && !u.noContents && u.labels.matches(e.object) {
			u.notef("namespaces and definitions come without their contents unless you name each, as in keelson undelete %s", fullTitle(e))
			return
		}
	}
}

// collectDependents adds the objects that were deleted with custom resources, workloads and
// Services, or are about to be. Their controllers would replace them with empty volumes, new
// passwords or another version. A namespace already comes with these objects.
func (u *undeleter) collectDependents(ctx context.Context) error {
	since := make(map[string]int64) // by UID, an owner's next write: its deletion began no earlier
	roots, namespaces := make(map[string]*candidate), make(map[string]bool)
	for key, c := range u.byKey {
		namespace := u.parseKey(&c.Version).namespace
		workload := slices.Contains(workloads, c.resource.Kind) || c.resource.Kind == "Pod" && c.owner == ""
		if (c.custom() || workload || u.manualService(c)) && c.uid != "" && !c.earlier && u.byKey[u.prefix+"namespaces/"+namespace] == nil && u.labels.matches(u.peek(&c.Version).object) {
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
	others, deleted, err := u.possibleDependents(ctx, s)
	for found := true; found; { // dependents have dependents
		found = false
		for _, c := range others {
			for _, owner := range u.deletedBy(c) {
				began, owned := since[owner]
				if !owned || c.uid == "" || deleted[c] < began || u.byKey[string(c.Key)] != nil {
					continue
				}
				u.byKey[string(c.Key)], u.candidates = c, append(u.candidates, c)
				since[c.uid], found = began, true
				if c.owner != "" {
					c.owner = owner
				}
			}
		}
	}
	u.collectUnreadable(others, func(c, root *candidate) bool { return deleted[c] >= since[root.uid] }, roots)
	return err
}

// possibleDependents returns the selected objects that may have gone with an owner, and the
// revisions of their deletions.
func (u *undeleter) possibleDependents(ctx context.Context, s past.Selection) ([]*candidate, map[*candidate]int64, error) {
	others := &undeleter{objectReader: u.objectReader, byKey: make(map[string]*candidate)}
	remaining := &undeleter{objectReader: u.objectReader, byKey: make(map[string]*candidate)}
	deleted := make(map[*candidate]int64)
	err := u.Live(ctx, s, 0, func(v *past.Version) error {
		if !u.live {
			deleted[others.add(v)] = math.MaxInt64
		} else if len(nested.List(u.peek(v).object.Fields, "metadata", "ownerReferences")) > 0 {
			c := remaining.add(v)
			c.doomed, deleted[c] = true, math.MaxInt64-1 // matches only an owner that was written again
		}
		return nil
	})
	if err != nil {
		return nil, nil, err
	}
	newest, _ := u.Revisions()
	_, err = others.collectDeleted(ctx, s, newest, func(deletion) bool { return true }, func(c *candidate, d deletion) {
		c.exists, deleted[c] = d.exists, d.revision
	})
	return append(remaining.candidates, others.candidates...), deleted, err
}

// collectUnreadable handles objects whose owners are unknown, such as encrypted Secrets. If a
// custom resource may have owned one, it is added, so that it fails and holds the resource back.
// Workloads rarely own one and never replace it, so they only get a warning.
func (u *undeleter) collectUnreadable(others []*candidate, deletedAfter func(c, root *candidate) bool, roots map[string]*candidate) {
	var names []string
	for _, c := range others {
		if c.uid != "" || !slices.Contains(workloadData, c.resource.Kind) {
			continue
		}
		e, suspect, needed := u.peek(&c.Version), false, false
		for _, root := range roots {
			namespace := u.parseKey(&root.Version).namespace
			if e.err != nil && (namespace == "" || namespace == e.namespace) && deletedAfter(c, root) {
				suspect, needed = true, needed || root.custom()
			}
		}
		if suspect {
			names = append(names, fullTitle(e))
		}
		if needed {
			u.byKey[e.key], u.candidates = c, append(u.candidates, c)
		}
	}
	if len(names) > 0 {
		u.notef("%d unreadable objects, such as %s, may belong to the restored objects; for encrypted ones, use --encryption-provider-config; "+
			"to restore an object without its dependents, use --revision", len(names), names[0])
	}
}

// deletedBy returns the UIDs of the objects whose deletion also deletes c. The API server deletes
// Endpoints with their Service, without an owner reference.
func (u *undeleter) deletedBy(c *candidate) []string {
	if c.resource.Kind == "Endpoints" && c.owner == "" {
		e := u.parseKey(&c.Version)
		if service := u.byKey[u.prefix+"services/specs/"+e.namespace+"/"+e.name]; service != nil && u.manualService(service) {
			return []string{service.uid}
		}
	}
	return c.owners
}

// manualService reports whether c is a Service whose endpoints no controller recreates.
func (u *undeleter) manualService(c *candidate) bool {
	return c.resource.Kind == "Service" && len(nested.Map(u.peek(&c.Version).object.Fields, "spec", "selector")) == 0
}

func (c *candidate) custom() bool { return c.resource.Name != "" && c.resource.Kind == "" }

// noteNoDependents warns that a past version comes without the objects that its controller
// would replace with new ones.
func (u *undeleter) noteNoDependents() {
	for _, c := range u.candidates {
		if e := u.parseKey(&c.Version); (c.custom() || c.resource.Kind == "StatefulSet") && u.byKey[u.prefix+"namespaces/"+e.namespace] == nil {
			u.notef("--revision and --at restore no dependents; if %s owned claims or Secrets that are gone, name them as well", fullTitle(e))
			return
		}
	}
}
