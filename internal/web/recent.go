package web

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/base/printable"
)

// feed is a list of recent changes. Each has its own capacity, so that frequent status updates
// cannot displace edits or deletions.
type feed int

const (
	edits feed = iota
	deletions
	routineDeletions
	statusUpdates
	feeds // their number
)

// A feed keeps maxChanges per namespace, so that one namespace cannot displace the others, and
// maxFeed in total.
const (
	maxChanges = 250
	maxFeed    = 4 * maxChanges
)

// isNamespace reports whether the item is a Namespace object.
func isNamespace(i Item) bool { return i.Resource == "namespaces" && i.Kind != "" }

// isDefinition reports whether the item is a CustomResourceDefinition. Its name is that of its resource.
func isDefinition(i Item) bool { return i.Resource == "customresourcedefinitions.apiextensions.k8s.io" }

// record adds a change to its feed.
func (x *index) record(c Change) {
	if isNamespace(c.Item) {
		delete(x.terminating, c.Name)
		if c.Deleted {
			x.deletedAt[c.Name] = c.Revision
		} else if c.Terminating {
			x.terminating[c.Name] = c.Write
		}
	}
	if isDefinition(c.Item) {
		last := x.emptying[c.Name]
		if inProgress := last.from != 0 && last.until == 0; c.Deleted && inProgress {
			x.emptying[c.Name] = span{last.from, c.Revision}
		} else if c.Terminating && !inProgress {
			x.emptying[c.Name] = span{from: c.Revision}
		}
	}
	f := edits
	switch {
	case c.Routine:
		f = routineDeletions
	case c.Deleted:
		f = deletions
	case c.StatusOnly:
		f = statusUpdates
	}
	if x.recent[f] = append(x.recent[f], c); len(x.recent[f]) >= 2*maxFeed {
		x.trim(f)
	}
}

// trim sorts a feed and cuts it to its capacity.
func (x *index) trim(f feed) {
	all := x.recent[f]
	slices.SortStableFunc(all, func(a, b Change) int { return cmp.Compare(a.Revision, b.Revision) })
	var kept []Change
	counts, collapsed := make(map[string]int), 0
	for _, c := range slices.Backward(all) {
		if x.deletedWithNamespace(c) { // these share one allowance; their namespace's page lists them all
			if collapsed++; collapsed > maxChanges {
				continue
			}
		}
		if counts[c.Namespace]++; counts[c.Namespace] <= maxChanges && len(kept) < maxFeed {
			kept = append(kept, c)
		}
	}
	slices.Reverse(kept)
	x.recent[f] = kept
}

// describe fills in the details of the recent changes after the initial load.
func (x *index) describe(ctx context.Context, place Place) error {
	var writes []Write
	for f := range feeds {
		x.trim(f)
		for _, c := range x.recent[f] {
			writes = append(writes, c.Write)
		}
	}
	if slices.ContainsFunc(writes, func(w Write) bool { return w.Deferred }) {
		for f := range feeds {
			for i := range x.recent[f] {
				x.recent[f][i].Deferred = true
			}
		}
		return nil
	}
	described, err := place.Describe(ctx, writes)
	if err != nil {
		return err
	}
	for f := range feeds {
		described = described[copy(x.recent[f], described):]
	}
	return nil
}

// last returns up to n changes of a feed, the newest first. Unless namespace selects one, a
// deleted namespace or definition stands for its objects.
func (x *index) last(f feed, namespace string, n int) []Change {
	x.mu.RLock()
	defer x.mu.RUnlock()
	var found []Change
	for _, c := range slices.Backward(x.recent[f]) {
		if namespace == "" || namespace == namespaceOf(c.Item) {
			found = append(found, c)
		}
	}
	if namespace == "" {
		found = x.collapse(found)
	}
	return found[:min(len(found), n)]
}

// complete describes the rows whose description was deferred, and marks those that are compacted.
func (p *Page) complete(ctx context.Context, rows []Change) []Change {
	x := p.index.Load()
	var missing []Write
	for _, c := range rows {
		if _, known := x.described.Load(c.Write); c.Deferred && c.Text == "" && !known {
			missing = append(missing, c.Write)
		}
	}
	if len(missing) > 0 && p.watchErr.Load() == nil {
		ctx, cancel := context.WithTimeout(ctx, describeTimeout)
		defer cancel()
		if described, err := p.place.Describe(ctx, missing); err == nil { // otherwise the next request tries again
			for i, c := range described {
				x.described.Store(missing[i], c)
			}
		}
	}
	for i, c := range rows {
		if described, ok := x.described.Load(c.Write); ok && c.Text == "" {
			rows[i] = described.(Change)
		}
	}
	return p.markCompacted(rows)
}

const describeTimeout = 30 * time.Second

// markCompacted marks the rows of objects whose deletion has been compacted, and returns the rows.
func (p *Page) markCompacted(rows []Change) []Change {
	x, compacted := p.index.Load(), p.opt.Compacted.Load()
	x.mu.RLock()
	defer x.mu.RUnlock()
	gone := make(map[string]bool)
	for _, c := range x.allDeletions() {
		_, exists := x.keys.Get(c.Key)
		gone[c.Key] = !exists && c.Revision <= compacted
	}
	for i, c := range rows {
		if c.Revision <= compacted {
			rows[i].compacted = c.Deleted || gone[c.Key]
			rows[i].Revision = 0 // this version may be gone, so links lead to the newest
		}
	}
	return rows
}

// allDeletions returns the routine deletions, and then the others.
func (x *index) allDeletions() []Change {
	return slices.Concat(x.recent[routineDeletions], x.recent[deletions])
}

// namespaceOf returns the namespace that an item is, or is in.
func namespaceOf(i Item) string {
	if isNamespace(i) {
		return i.Name
	}
	return i.Namespace
}

// deletedWithNamespace reports whether c is a step of a deletion in a namespace that was deleted
// afterwards.
func (x *index) deletedWithNamespace(c Change) bool {
	if c.Deleted && isNamespace(c.Item) {
		return false
	}
	return (c.Deleted || c.Terminating) && c.earliest() <= x.deletedAt[namespaceOf(c.Item)]
}

// deletedWithDefinition reports whether c is a step of the deletion of a custom resource's definition.
func (x *index) deletedWithDefinition(c Change) bool {
	deletion := x.emptying[c.Resource]
	return (c.Deleted || c.Terminating) && deletion.from < c.Revision && c.Revision < deletion.until
}

// collapse leaves one row for each deleted or terminating namespace, and for each deleted definition.
func (x *index) collapse(changes []Change) (rows []Change) {
	listed := make(map[string]bool)
	for _, c := range changes {
		namespace, terminating := x.terminating[c.Namespace]
		switch {
		case x.deletedWithNamespace(c), x.deletedWithDefinition(c):
		case !terminating || !c.Deleted && !c.Terminating:
			rows = append(rows, c)
		case c.Deleted && !listed[c.Namespace]:
			listed[c.Namespace] = true
			if c.At.IsZero() { // a snapshot has no times of deletions
				c.At = namespace.DeletionBegan
			}
			rows = append(rows, Change{Write: namespace, At: c.At, After: c.After, Until: c.Until, Text: "deletion in progress"})
		}
	}
	return rows
}

// namespaces returns the choices of the namespace filter, including the selected one.
func (x *index) namespaces(selected string) []string {
	x.mu.RLock()
	defer x.mu.RUnlock()
	names := map[string]bool{selected: true}
	for g := range x.groups {
		names[g.namespace] = true
	}
	for _, c := range x.allDeletions() {
		names[namespaceOf(c.Item)] = true
	}
	// A form cannot carry control characters. Links still lead to such namespaces.
	return slices.DeleteFunc(slices.Sorted(maps.Keys(names)), func(name string) bool { return name == "" || printable.Line(name) != name })
}
