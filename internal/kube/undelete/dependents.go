package undelete

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/base/nested"
	"github.com/keelson-io/keelson/internal/format/kubemeta"
	"github.com/keelson-io/keelson/internal/kube/activity/writers"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/query"
	"github.com/keelson-io/keelson/pkg/past"
	"github.com/keelson-io/keelson/pkg/past/manifest"
)

// workloadData lists the kinds whose loss a controller would hide by creating new ones.
var workloadData = []string{"PersistentVolumeClaim", "Secret", "ConfigMap", "Service"}

// selectOwned adds dependents, and the contents of the namespaces and definitions among them.
func (p *planner) selectOwned(ctx context.Context) error {
	for {
		before := len(p.candidates)
		if err := p.selectDependents(ctx); err != nil {
			return err
		}
		dependents := slices.Clone(p.candidates[before:])
		before = len(p.candidates)
		for _, c := range dependents {
			t := query.Target{Range: past.Key(c.key), Label: p.parse(c.key).FullTitle()}
			if within := p.contents(t); within != nil && (!c.doomed || c.deleting) {
				if err := p.selectContainer(ctx, t, within); err != nil {
					p.warnf("the contents of %s may be missing: %s", t.Label, err)
				}
			}
		}
		if len(p.candidates) == before {
			return nil
		}
	}
}

// selectDependents adds the objects that were deleted with the candidates, or are about to be.
// Controllers would replace them with empty volumes, new passwords or another version, or not
// at all. The objects in a namespace can only own others in it, and it already comes with these.
func (p *planner) selectDependents(ctx context.Context) error {
	isRoot := func(c *candidate) bool { return c.uid != "" && c.selected && !c.earlier && !p.comesWithNamespace(c) }
	var roots []*candidate
	for _, c := range p.candidates {
		if isRoot(c) {
			roots, p.owners[c.uid] = append(roots, c), c
		}
	}
	if err := p.loadCandidates(ctx, func(c *candidate) bool { return isRoot(c) && !c.latest }); err != nil || len(roots) == 0 {
		return err
	}
	since := make(map[string]int64) // by UID, an owner's next write: its deletion began no earlier
	for _, c := range roots {
		since[c.uid] = cmp.Or(since[c.uid], math.MaxInt64)
		for _, v := range p.historyOf(c).versions() {
			if v.revision > c.revision {
				since[c.uid] = min(since[c.uid], v.revision)
			}
		}
	}
	others, err := p.possibleDependents(ctx, roots, slices.Min(slices.Collect(maps.Values(since))))
	for found := true; found; { // dependents have dependents
		found = false
		for _, c := range others {
			if owner := p.deletedWith(ctx, c, since); owner != "" {
				p.add(c)
				found, since[c.uid], p.owners[c.uid], c.tooOld = true, since[owner], c, p.owners[owner].tooOld
				if c.owner != "" {
					c.owner = owner
				}
			}
		}
	}
	p.selectUnreadable(others, roots, since)
	return cmp.Or(err, p.findStrippedOwners(ctx, since))
}

// dependentScope selects the objects that the roots may own: those in their namespaces, and in the
// namespaces that mention a cluster-scoped root. A search for its UID is far cheaper than decoding the cluster.
func (p *planner) dependentScope(ctx context.Context, roots []*candidate, since int64) (past.Selection, error) {
	const maxSearched = 8
	namespaces, encrypted := make(map[string]bool), make(map[string]bool) // the namespace "" stands for all
	var uids [][]byte
	for _, c := range roots {
		if namespaces[c.namespace] = true; c.namespace == "" {
			uids = append(uids, []byte(c.uid))
		}
	}
	s := past.Selection{Ranges: p.under(""), After: since - 1, Match: func(key []byte) bool {
		e := p.ParseKey(&past.Version{Key: key})
		ignored := e.Resource.Name == "" || e.Resource.Kind == "Event" // by the garbage collector
		return !ignored && p.byKey[e.Key] == nil && (namespaces[""] || namespaces[e.Namespace] || encrypted[e.Key])
	}}
	if len(uids) == 0 || len(uids) > maxSearched || p.Readable != nil { // a tenant's history may lack its oldest keys
		return s, nil
	}
	found := maps.Clone(namespaces)
	delete(found, "")
	search := func(v *past.Version) error {
		stored := v.Value
		if v.Deleted {
			stored = v.Before
		}
		if stored == nil || !s.Match(v.Key) {
			return nil
		}
		if value, err := p.Keys.Decrypt(string(v.Key), stored); err != nil || bytes.HasPrefix(value, []byte("k8s:enc:")) {
			encrypted[string(v.Key)] = true
		} else if kubemeta.Read(value).Created.IsZero() || slices.ContainsFunc(uids, func(uid []byte) bool { return bytes.Contains(value, uid) }) {
			found[p.ParseKey(v).Namespace] = true
		}
		return nil
	}
	err := p.Versions(ctx, past.Selection{Ranges: s.Ranges, Before: true, Pick: past.PickOverview}, search)
	namespaces = found
	return s, err
}

// possibleDependents returns the objects that may have gone with one of the roots since a revision.
func (p *planner) possibleDependents(ctx context.Context, roots []*candidate, since int64) (others []*candidate, err error) {
	s, err := p.dependentScope(ctx, roots, since)
	if err != nil {
		return nil, err
	}
	err = p.Live(ctx, s, 0, func(v *past.Version) error {
		c := p.newCandidate(string(v.Key), p.versionOf(v))
		c.doomed = p.InUse
		if len(c.owners) > 0 || c.account != "" || !p.InUse && (c.err != nil || c.resource.Kind == "Endpoints") {
			others = append(others, c)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	keys, err := p.loadDeleted(ctx, s)
	for _, key := range keys {
		if c, _ := p.lastDeleted(key, math.MaxInt64); c != nil && (p.InUse || !c.exists()) {
			others = append(others, c)
		}
	}
	return others, err
}

// goneSince reports whether c was deleted at a revision or later, or may yet be.
func (c *candidate) goneSince(revision int64) bool {
	if c.end != nil {
		return c.end.revision >= revision
	}
	return !c.doomed || revision < math.MaxInt64 // an existing object follows only an owner that was written again
}

// deletedWith returns the UID of the selected owner whose deletion takes along c, which is not selected yet; or "".
func (p *planner) deletedWith(ctx context.Context, c *candidate, since map[string]int64) string {
	if c.uid == "" || p.byKey[c.key] != nil {
		return ""
	}
	keeps := func(ref any) bool { // the garbage collector keeps an object that has another owner
		return since[nested.String(ref, "uid")] == 0 && p.ownerExists(ctx, c.namespace, ownerOf(ref))
	}
	for _, owner := range p.deletedBy(c) {
		if since[owner] == 0 || !c.goneSince(since[owner]) || owner == p.namespaceUID(c) {
			continue
		}
		if !c.doomed || owner == c.account || !slices.ContainsFunc(c.ownerRefs, keeps) {
			return owner
		}
	}
	return ""
}

// deletedBy returns the UIDs of the objects whose deletion also deletes c. The API server deletes
// Endpoints with their Service, and a controller tokens with their account, without an owner reference.
func (p *planner) deletedBy(c *candidate) []string {
	if c.resource.Kind == "Endpoints" && c.owner == "" {
		if service := p.byKey[p.Prefix+"services/specs/"+c.namespace+"/"+c.name]; service != nil {
			return []string{service.uid}
		}
	}
	if c.account != "" {
		return append(slices.Clip(c.owners), c.account)
	}
	return c.owners
}

// findStrippedOwners finds the references that objects lost after the deletion of that owner began.
// While an object has a second owner, the garbage collector removes only the reference.
func (p *planner) findStrippedOwners(ctx context.Context, since map[string]int64) error {
	owned := func(c *candidate) bool { return len(c.owners) > 0 && p.owners[c.uid] == c }
	err := p.loadCandidates(ctx, owned)
	for _, c := range p.candidates {
		if !owned(c) {
			continue
		}
		writes := p.historyOf(c).of(c).writes
		for i := 1; i < len(writes) && writes[i].revision <= c.revision; i++ {
			for _, ref := range writes[i-1].ownerRefs {
				uid := nested.String(ref, "uid")
				if began, restored := since[uid]; restored && writes[i].revision >= began && !slices.Contains(c.owners, uid) {
					c.owners, c.stripped = append(c.owners, uid), append(c.stripped, ref)
				}
			}
		}
	}
	return err
}

// selectUnreadable handles objects whose owners are unknown, such as encrypted Secrets. If a
// custom resource may have owned one, it is added, so that it fails and holds the resource back.
// Built-in kinds rarely own one and never replace it, so they only get a warning.
func (p *planner) selectUnreadable(others, roots []*candidate, since map[string]int64) {
	type scope struct {
		namespace string
		custom    bool
	}
	first := make(map[scope]int64) // where the earliest deletion of a root began
	anywhere := false              // a root may own objects in any namespace, as a k3s Node owns its password
	for _, root := range roots {
		s := scope{root.namespace, writers.IsCustom(root.resource)}
		first[s] = min(cmp.Or(first[s], math.MaxInt64), since[root.uid])
		anywhere = anywhere || s.namespace == "" && root.resource.Kind != "Namespace"
	}
	var names []string
	var advice string
	for _, c := range others {
		follows := func(s scope) bool { return c.err != nil && first[s] != 0 && c.goneSince(first[s]) }
		custom := follows(scope{"", true}) || follows(scope{c.namespace, true})
		if custom || follows(scope{c.namespace, false}) || anywhere && follows(scope{"", false}) {
			names, advice = append(names, p.parse(c.key).FullTitle()), cmp.Or(advice, query.DecryptAdvice(c.err))
		}
		if custom && slices.Contains(workloadData, c.resource.Kind) {
			p.byKey[c.key], p.candidates = c, append(p.candidates, c) // even if its successor is a candidate
		}
	}
	if len(names) > 0 {
		p.warnf("%s, such as %s, may belong to the restored objects%s; "+
			"to restore an object without its dependents, use --revision", query.Count(len(names), "unreadable object", "unreadable objects"), names[0], advice)
	}
}

// ownerExists reports whether an owner still exists, and is the same object. Only a server is
// asked: a backup does not know it, and a database would be read as a whole each time.
func (p *planner) ownerExists(ctx context.Context, namespace string, owner manifest.Owner) bool {
	if !p.Server {
		return false
	}
	name := owner.Kind
	if group, _, grouped := strings.Cut(owner.APIVersion, "/"); grouped {
		name += "." + group
	}
	r, err := p.FindResource(ctx, name)
	if err != nil {
		return false
	}
	key := p.Prefix + r.Prefix + "/" + owner.Name
	if r.Namespaced {
		key = p.Prefix + r.Prefix + "/" + namespace + "/" + owner.Name
	}
	e, err := p.read(ctx, key, 0)
	// The garbage collector would also delete the dependents of an owner that is being deleted.
	return err == nil && e != nil && model.UID(e.Object.Fields) == owner.UID && !deleting(e.Object)
}
