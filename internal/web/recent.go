package web

import (
	"cmp"
	"context"
	"maps"
	"slices"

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

func feedOf(w Write) feed {
	switch {
	case w.Routine:
		return routineDeletions
	case w.Deleted:
		return deletions
	case w.StatusOnly:
		return statusUpdates
	}
	return edits
}

func (f feed) deletes() bool { return f == deletions || f == routineDeletions }

// A feed keeps maxChanges per namespace, so that one namespace cannot displace the others, and
// maxFeed in total. Page.list reads the others from the history.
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
	f := feedOf(c.Write)
	if in := (feedIn{f, c.Namespace}); c.Deleted && c.Revision >= x.lastDeletion[in].Revision {
		x.lastDeletion[in] = c.Write
	}
	x.recent[f] = append(x.recent[f], c)
	if len(x.recent[f]) >= 2*maxFeed {
		x.trim(f)
	}
}

// feedIn is the part of a feed that belongs to one namespace.
type feedIn struct {
	feed      feed
	namespace string
}

// trim sorts a feed and cuts it to its capacity.
func (x *index) trim(f feed) {
	all := x.recent[f]
	slices.SortStableFunc(all, func(a, b Change) int { return cmp.Compare(a.Revision, b.Revision) })
	var kept []Change
	counts, collapsed := make(map[string]int), 0
	fits := func(c Change) bool {
		if x.deletedWithNamespace(c) { // these share one allowance
			collapsed++
			if collapsed > maxChanges {
				return false
			}
		}
		counts[c.Namespace]++
		return counts[c.Namespace] <= maxChanges && len(kept) < maxFeed
	}
	for _, c := range slices.Backward(all) {
		if fits(c) {
			kept = append(kept, c)
			continue
		}
		in := group{c.Resource, namespaceOf(c.Item)}
		x.dropped[f][in] = max(x.dropped[f][in], c.Revision)
	}
	slices.Reverse(kept)
	x.recent[f] = kept
	maps.DeleteFunc(x.dropped[f], func(_ group, revision int64) bool { return revision <= x.compacted.Load() })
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
		x.sampled = x.revision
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
func (x *index) collapse(c Change) (row Change, shown bool) {
	if x.deletedWithNamespace(c) || x.deletedWithDefinition(c) {
		return c, false
	}
	namespace, terminating := x.terminating[c.Namespace]
	if !terminating || !c.Deleted && !c.Terminating {
		return c, true
	}
	if c.At.IsZero() { // a snapshot has no times of deletions
		c.At = namespace.DeletionBegan
	}
	last := x.lastDeletion[feedIn{feedOf(c.Write), c.Namespace}]
	row = Change{Write: namespace, At: c.At, After: c.After, Until: c.Until, Text: "deletion in progress"}
	return row, c.Key == last.Key && c.Revision == last.Revision
}

// deletedGroups returns the groups in which objects were deleted. A Namespace is in its own namespace.
func (x *index) deletedGroups() map[group]bool {
	x.mu.RLock()
	defer x.mu.RUnlock()
	groups := make(map[group]bool)
	for _, f := range []feed{deletions, routineDeletions} {
		for _, c := range x.recent[f] {
			groups[group{c.Resource, namespaceOf(c.Item)}] = true
		}
		for g := range x.dropped[f] {
			groups[g] = true
		}
	}
	return groups
}

// namespaces returns the choices of the namespace filter, including the selected one.
func (x *index) namespaces(selected string) []string {
	names := map[string]bool{selected: true}
	for g := range x.deletedGroups() {
		names[g.namespace] = true
	}
	x.mu.RLock()
	defer x.mu.RUnlock()
	for g := range x.groups {
		names[g.namespace] = true
	}
	// A form cannot carry control characters. Links still lead to such namespaces.
	return slices.DeleteFunc(slices.Sorted(maps.Keys(names)), func(name string) bool { return name == "" || printable.Line(name) != name })
}
