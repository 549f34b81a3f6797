package inspect

import (
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/keelson-io/keelson/internal/base/nested"
	"github.com/keelson-io/keelson/internal/kube/objects"
	"github.com/keelson-io/keelson/pkg/object"
	"github.com/keelson-io/keelson/pkg/past"
	"github.com/keelson-io/keelson/pkg/past/manifest"
)

// workloadData lists the kinds whose loss a controller would hide by creating new ones.
var workloadData = []string{"PersistentVolumeClaim", "Secret", "ConfigMap", "Service"}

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
			t := objects.Target{Range: past.Key(string(c.Key)), Label: u.ParseKey(&c.Version).FullTitle()}
			if within := u.contents(t); within != nil && (!c.doomed || u.deleting(&c.Version)) {
				if err := u.collectWithContents(ctx, t, *within, 0); err != nil {
					u.notef("the contents of %s may be missing: %s", t.Label, err)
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
		if e := u.Peek(&c.Version); hasContents(c.resource) && !u.noContents && u.Labels.Matches(e.Object) {
			u.notef("namespaces and definitions come without their contents unless you name each, as in keelson undelete %s", e.FullTitle())
			return
		}
	}
}

// collectDependents adds the objects that were deleted with the candidates, or are about to be.
// Controllers would replace them with empty volumes, new passwords or another version, or not
// at all. The objects in a namespace can only own others in it, and it already comes with these.
func (u *undeleter) collectDependents(ctx context.Context) error {
	since := make(map[string]int64) // by UID, an owner's next write: its deletion began no earlier
	roots, namespaces := make(map[string]*candidate), make(map[string]bool)
	for key, c := range u.byKey {
		if c.uid != "" && !c.earlier && (u.noContents || u.namespaceUID(c) == "") && u.Labels.Matches(u.Peek(&c.Version).Object) {
			roots[key], namespaces[u.ParseKey(&c.Version).Namespace], since[c.uid] = c, true, math.MaxInt64
			u.owners[c.uid] = c
		}
	}
	if len(roots) == 0 {
		return nil
	}
	s := past.In(past.Prefix(u.Prefix))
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
		e := u.ParseKey(&past.Version{Key: key})
		ignored := e.Resource.Name == "" || e.Resource.Kind == "Event" // by the garbage collector
		return !ignored && u.byKey[e.Key] == nil && (namespaces[""] || namespaces[e.Namespace])
	}
	others, deleted, err := u.possibleDependents(ctx, s)
	for found := true; found; { // dependents have dependents
		found = false
		for _, c := range others {
			for _, owner := range u.deletedBy(c) {
				began, owned := since[owner]
				if !owned || c.uid == "" || deleted[c] < began || u.byKey[string(c.Key)] != nil || owner == u.namespaceUID(c) {
					continue
				}
				if c.doomed && owner != c.account && u.hasOtherOwner(ctx, c, since) {
					continue
				}
				u.byKey[string(c.Key)], u.candidates = c, append(u.candidates, c)
				since[c.uid], found = began, true
				u.owners[c.uid], c.tooOld = c, u.owners[owner].tooOld
				if c.owner != "" {
					c.owner = owner
				}
			}
		}
	}
	u.collectUnreadable(others, deleted, roots, since)
	return cmp.Or(err, u.readStrippedOwners(ctx, since))
}

// readStrippedOwners finds the references that objects lost after the deletion of that owner began.
// While an object has a second owner, the garbage collector removes only the reference.
func (u *undeleter) readStrippedOwners(ctx context.Context, since map[string]int64) error {
	affected := func(c *candidate) bool { return c != nil && len(c.owners) > 0 && u.owners[c.uid] == c }
	if !slices.ContainsFunc(u.candidates, affected) {
		return nil
	}
	s := past.In(past.Prefix(u.Prefix))
	s.Match = func(key []byte) bool { return affected(u.byKey[string(key)]) }
	previous := make(map[*candidate][]any)
	return u.Versions(ctx, s, func(v *past.Version) error {
		c := u.byKey[string(v.Key)]
		if v.Deleted || v.Created != c.Created || v.Revision > c.Revision {
			return nil
		}
		for _, ref := range previous[c] {
			uid := nested.String(ref, "uid")
			if began, restored := since[uid]; restored && v.Revision >= began && !slices.Contains(c.owners, uid) {
				c.owners, c.stripped = append(c.owners, uid), append(c.stripped, ref)
			}
		}
		previous[c] = nested.List(u.Peek(v).Object.Fields, "metadata", "ownerReferences")
		return nil
	})
}

// hasOtherOwner reports whether c has an existing owner that is not among the deleted UIDs. The
// garbage collector keeps such an object.
func (u *undeleter) hasOtherOwner(ctx context.Context, c *candidate, deleted map[string]int64) bool {
	e := u.Peek(&c.Version)
	return slices.ContainsFunc(nested.List(e.Object.Fields, "metadata", "ownerReferences"), func(ref any) bool {
		text := func(name string) string { return nested.String(ref, name) }
		_, gone := deleted[text("uid")]
		return !gone && u.ownerExists(ctx, e.Namespace,
			manifest.Owner{APIVersion: text("apiVersion"), Kind: text("kind"), Name: text("name"), UID: text("uid")})
	})
}

// possibleDependents returns the selected objects that may have gone with an owner, and the
// revisions of their deletions.
func (u *undeleter) possibleDependents(ctx context.Context, s past.Selection) ([]*candidate, map[*candidate]int64, error) {
	others := &undeleter{Reader: u.Reader, byKey: make(map[string]*candidate)}
	remaining := &undeleter{Reader: u.Reader, byKey: make(map[string]*candidate)}
	deleted := make(map[*candidate]int64)
	err := u.Live(ctx, s, 0, func(v *past.Version) error {
		if !u.InUse {
			deleted[others.add(v)] = math.MaxInt64
		} else if o := u.Peek(v).Object; len(nested.List(o.Fields, "metadata", "ownerReferences")) > 0 || tokenAccount(o) != "" {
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
// Built-in kinds rarely own one and never replace it, so they only get a warning.
func (u *undeleter) collectUnreadable(others []*candidate, deleted map[*candidate]int64, roots map[string]*candidate, since map[string]int64) {
	type scope struct {
		namespace string
		custom    bool
	}
	first := make(map[scope]int64) // where the earliest deletion of a root began
	anywhere := false              // a root may own objects in any namespace, as a k3s Node owns its password
	for _, root := range roots {
		s := scope{u.ParseKey(&root.Version).Namespace, root.custom()}
		first[s] = min(cmp.Or(first[s], math.MaxInt64), since[root.uid])
		anywhere = anywhere || s.namespace == "" && root.resource.Kind != "Namespace"
	}
	var names []string
	var advice string
	for _, c := range others {
		if c.uid != "" {
			continue
		}
		e := u.Peek(&c.Version)
		follows := func(s scope) bool { return e.Err != nil && first[s] != 0 && deleted[c] >= first[s] }
		custom := follows(scope{"", true}) || follows(scope{e.Namespace, true})
		if custom || follows(scope{e.Namespace, false}) || anywhere && follows(scope{"", false}) {
			names, advice = append(names, e.FullTitle()), cmp.Or(advice, decryptAdvice(e.Err))
		}
		if custom && slices.Contains(workloadData, c.resource.Kind) {
			u.byKey[e.Key], u.candidates = c, append(u.candidates, c)
		}
	}
	if len(names) > 0 {
		u.notef("%d unreadable objects, such as %s, may belong to the restored objects%s; "+
			"to restore an object without its dependents, use --revision", len(names), names[0], advice)
	}
}

// deletedBy returns the UIDs of the objects whose deletion also deletes c. The API server deletes
// Endpoints with their Service, and a controller tokens with their account, without an owner reference.
func (u *undeleter) deletedBy(c *candidate) []string {
	if c.resource.Kind == "Endpoints" && c.owner == "" {
		e := u.ParseKey(&c.Version)
		if service := u.byKey[u.Prefix+"services/specs/"+e.Namespace+"/"+e.Name]; service != nil {
			return []string{service.uid}
		}
	}
	if c.account != "" {
		return append(slices.Clip(c.owners), c.account)
	}
	return c.owners
}

// readClaimOwners reads the pods that own claims, even if they are not restored with them.
func (u *undeleter) readClaimOwners(ctx context.Context) error {
	needed, pods := make(map[string]bool), make(map[string]object.Object)
	u.Pod = func(uid string) object.Object { return pods[uid] }
	for _, c := range u.candidates {
		if c.resource.Kind != "PersistentVolumeClaim" {
			continue
		}
		e := u.Peek(&c.Version)
		for _, owner := range nested.List(e.Object.Fields, "metadata", "ownerReferences") {
			if nested.String(owner, "kind") == "Pod" {
				needed[u.Prefix+"pods/"+e.Namespace+"/"+nested.String(owner, "name")] = true
			}
		}
	}
	if len(needed) == 0 {
		return nil
	}
	s := past.In(past.Prefix(u.Prefix + "pods/"))
	s.Match = func(key []byte) bool { return needed[string(key)] }
	return u.Versions(ctx, s, func(v *past.Version) error {
		if !v.Deleted {
			pod := u.Peek(v).Object
			pods[nested.String(pod.Fields, "metadata", "uid")] = pod
		}
		return nil
	})
}

// tokenAccount returns the UID of a token Secret's ServiceAccount, or "".
func tokenAccount(o object.Object) string {
	if !o.IsSecret() || o.Fields["type"] != "kubernetes.io/service-account-token" {
		return ""
	}
	return nested.String(o.Fields, "metadata", "annotations", "kubernetes.io/service-account.uid")
}

// namespaceUID returns the UID of c's namespace if that is a candidate, or "".
func (u *undeleter) namespaceUID(c *candidate) string {
	if namespace := u.byKey[u.Prefix+"namespaces/"+u.ParseKey(&c.Version).Namespace]; namespace != nil {
		return namespace.uid
	}
	return ""
}

func (c *candidate) custom() bool { return c.resource.Name != "" && c.resource.Kind == "" }

// noteNoDependents warns that a past version comes without the objects that its controller
// would replace with new ones.
func (u *undeleter) noteNoDependents() {
	for _, c := range u.candidates {
		if e := u.ParseKey(&c.Version); (c.custom() || c.resource.Kind == "StatefulSet") && u.byKey[u.Prefix+"namespaces/"+e.Namespace] == nil {
			u.notef("--revision and --at restore no dependents; if %s owned claims or Secrets that are gone, name them as well", e.FullTitle())
			return
		}
	}
}
