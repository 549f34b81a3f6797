package undelete

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/activity/writers"
	"github.com/keelson-io/keelson/internal/kube/cascade"
	"github.com/keelson-io/keelson/internal/kube/gitops"
	"github.com/keelson-io/keelson/internal/kube/kubemeta"
	"github.com/keelson-io/keelson/internal/kube/manifest"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/query"
)

// workloadData lists the kinds whose loss a controller would hide by creating new ones.
var workloadData = []string{"PersistentVolumeClaim", "Secret", "ConfigMap", "Service"}

// selectOwned adds what went with the candidates, and the contents of the namespaces and definitions among that.
func (p *planner) selectOwned(ctx context.Context) error {
	for {
		dependents, err := p.selectDependents(ctx)
		if err != nil {
			return err
		}
		before := len(p.candidates)
		for _, c := range dependents {
			t := query.Target{Range: past.Key(c.key), Label: p.parse(c.key).FullTitle()}
			if within := p.contents(t); within != nil && (!c.doomed || c.deleting) {
				if err := p.selectContainer(ctx, t, within); err != nil {
					p.warnf("the contents of %s may be missing: %s", t.Label, err)
				}
			}
		}
		if len(p.candidates) == before && !slices.ContainsFunc(dependents, p.tracks) { // the search may have been too narrow for those
			return nil
		}
	}
}

// tracks reports whether c is a sync or the record of an uninstalled release, whose objects may be in any namespace.
func (p *planner) tracks(c *candidate) bool {
	marked := func(v *version) bool { return v.uninstalled }
	return gitops.IsSync(c.resource.Name+"."+c.resource.Group) || slices.ContainsFunc(p.historyOf(c).of(c).writes, marked)
}

// nodeOf describes the deletion of c. If a backup ends with c, or its owner is gone, that is yet to come.
func (p *planner) nodeOf(c *candidate) *cascade.Node {
	n := &cascade.Node{Ties: c.ties, Began: math.MaxInt64, Ended: math.MaxInt64}
	n.Containers = nil // contents.go reads these from the state before their container's deletion
	if c.doomed {
		n.Began, n.Ended = cascade.Pending, cascade.Pending
	}
	if c.doomed && c.deleting {
		n.Began = c.revision
	}
	for _, v := range p.historyOf(c).versions() {
		switch {
		case v.revision <= c.revision:
		case v.revision > n.Ended:
			n.Replaced = cmp.Or(n.Replaced, v.revision)
		case v.facts == nil:
			n.Ended, n.EndedAt = v.revision, v.time
		case v.uninstalled:
			n.IDs = v.ties.IDs
		}
		if v.revision > c.revision && v.revision < n.Began { // its deletion began no earlier
			n.Began, n.BeganAt = v.revision, v.time
		}
	}
	return n
}

// isDeleted is false for an object that a backup ends with.
func isDeleted(n *cascade.Node) bool { return n.Began != math.MaxInt64 }

// selectDependents adds and returns the objects that went with the candidates, or are about to. Controllers would replace them with
// empty volumes, new passwords or another version, or not at all. A namespace already comes with what the objects in it own.
func (p *planner) selectDependents(ctx context.Context) (found []*candidate, err error) {
	isRoot := func(c *candidate) bool {
		wanted := c.uid != "" && c.selected && (!c.earlier || p.includes(deletedEarlier))
		return wanted && (!p.comesWithNamespace(c) || p.tracks(c) || len(c.ties.Outputs) > 0)
	}
	if err := p.loadCandidates(ctx, func(c *candidate) bool { return isRoot(c) && !c.latest }); err != nil {
		return nil, err
	}
	roots := slices.DeleteFunc(slices.Clone(p.candidates), func(c *candidate) bool { return !isRoot(c) })
	if len(roots) == 0 {
		return nil, nil
	}
	since := make(map[string]int64) // by UID, when the deletion of the root began
	for _, c := range roots {
		c.node = p.nodeOf(c)
		since[c.uid] = c.node.Began
		p.addOwner(c)
	}
	others, err := p.possibleDependents(ctx, roots, slices.Min(slices.Collect(maps.Values(since))))
	var account cascade.Account
	nodes := make(map[*cascade.Node]*candidate)
	for _, c := range slices.Concat(p.candidates, others) {
		c.node = p.nodeOf(c)
		if c.uid != "" {
			nodes[c.node] = c
			account.Add(c.node)
		}
	}
	for _, root := range roots {
		account.Walk(root.node, func(n, above *cascade.Node) bool {
			c, parent := nodes[n], nodes[above]
			c.followed = c.followed || isDeleted(root.node)
			if selected := p.byKey[c.key]; selected != nil && (selected != c || !c.earlier) {
				return selected == c
			}
			if parent.uid == p.namespaceUID(c) || p.survives(ctx, c, since) {
				return false
			}
			p.addOwner(p.add(c))
			found, since[c.uid] = append(found, c), root.node.Began
			c.tooOld, c.earlier = parent.tooOld, false // a sync may prune an object just before its namespace
			if slices.Contains(c.owners, parent.uid) {
				c.owner = parent.uid
			}
			return true
		})
	}
	p.selectUnreadable(others, roots)
	return found, cmp.Or(err, p.findStrippedOwners(ctx, since))
}

func (p *planner) addOwner(c *candidate) {
	for _, id := range c.node.IDs {
		p.owners[id] = c
	}
}

// survives reports whether the garbage collector keeps an existing object for an owner that is not selected.
func (p *planner) survives(ctx context.Context, c *candidate, selected map[string]int64) bool {
	return c.doomed && slices.ContainsFunc(c.ownerRefs, func(ref any) bool {
		return selected[nested.String(ref, "uid")] == 0 && p.ownerExists(ctx, c.namespace, ownerOf(ref))
	})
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
	anywhere := slices.ContainsFunc(roots, p.tracks)
	if anywhere {
		namespaces[""] = true
	}
	s := past.Selection{Ranges: p.under(""), After: since - 1, Match: func(key []byte) bool {
		e := p.ParseKey(&past.Version{Key: key})
		ignored := e.Resource.Name == "" || e.Resource.Kind == "Event" // by the garbage collector
		return !ignored && p.byKey[e.Key] == nil && (namespaces[""] || namespaces[e.Namespace] || encrypted[e.Key])
	}}
	if anywhere || len(uids) == 0 || len(uids) > maxSearched || p.Readable != nil { // a tenant's history may lack its oldest keys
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
		if c.mayFollow() {
			others = append(others, c)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	keys, err := p.loadDeleted(ctx, s)
	others = p.appendDeleted(others, keys)
	if err != nil {
		return others, err
	}
	var outputs []string // they may have been deleted first
	for _, c := range slices.Concat(roots, others) {
		for _, id := range c.ties.Outputs {
			_, found := slices.BinarySearch(keys, p.Prefix+id)
			outputs = append(outputs, when(!found && p.byKey[p.Prefix+id] == nil, p.Prefix+id)...)
		}
	}
	slices.Sort(outputs)
	err = p.loadKeys(ctx, past.PickOutline, s.Ranges, outputs...)
	return p.appendDeleted(others, slices.Compact(outputs)), err
}

// appendDeleted appends the object that each indexed key has lost last.
func (p *planner) appendDeleted(others []*candidate, keys []string) []*candidate {
	for _, key := range keys {
		if c, _ := p.lastDeleted(key, math.MaxInt64); c != nil && (p.InUse || !c.exists()) {
			others = append(others, c)
		}
	}
	return others
}

// mayFollow reports whether an existing object can be part of a cascade. Endpoints go at once with their Service, or never.
func (c *candidate) mayFollow() bool {
	byName := len(c.ties.Trackers) > 0 || c.resource.Kind == "Secret" // it may be an output

	if !c.doomed { // a backup ends with it
		return c.err != nil || len(c.ties.Owners) > 0 || byName
	}
	collected := len(c.owners) > 0 || len(c.ties.Owners) > 0 && c.resource.Kind != "Endpoints"
	return collected || c.deleting && byName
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
func (p *planner) selectUnreadable(others, roots []*candidate) {
	type scope struct {
		namespace string
		custom    bool
	}
	first := make(map[scope]int64) // where the earliest deletion of a root began
	anywhere := false              // a root may own objects in any namespace, as a k3s Node owns its password
	for _, root := range roots {
		s := scope{root.namespace, writers.IsCustom(root.resource)}
		if p.tracks(root) {
			s.namespace = ""
		}
		first[s] = min(cmp.Or(first[s], math.MaxInt64), root.node.Began)
		anywhere = anywhere || s.namespace == "" && root.resource.Kind != "Namespace"
	}
	var names []string
	var advice string
	for _, c := range others {
		follows := func(s scope) bool { return c.err != nil && first[s] != 0 && c.node.Ended >= first[s] }
		output := c.err != nil && slices.ContainsFunc(roots, func(root *candidate) bool { return root.node.Lost(c.node) })
		custom := output || follows(scope{"", true}) || follows(scope{c.namespace, true})
		if custom || follows(scope{c.namespace, false}) || anywhere && follows(scope{"", false}) {
			names, advice = append(names, p.parse(c.key).FullTitle()), cmp.Or(advice, query.DecryptAdvice(c.err))
		}
		if custom && slices.Contains(workloadData, c.resource.Kind) {
			p.byKey[c.key], p.candidates = c, append(p.candidates, c) // even if its successor is a candidate
		}
	}
	if len(names) > 0 && !p.doubted {
		p.doubted = true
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
