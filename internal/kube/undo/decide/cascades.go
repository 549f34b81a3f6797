package decide

import (
	"cmp"
	"slices"

	"github.com/keelson-io/keelson/internal/kube/activity/writers"
	"github.com/keelson-io/keelson/internal/kube/cascade"
	"github.com/keelson-io/keelson/internal/kube/helm"
	"github.com/keelson-io/keelson/internal/kube/model"
)

// findCascades adds the earlier objects to the account.
func (d *decider) findCascades() {
	d.byNode = make(map[*cascade.Node]*item)
	for _, it := range d.items {
		if it.Then.exists() {
			it.node = it.newNode()
			d.byNode[it.node] = it
			d.account.Add(it.node)
		}
	}
}

func (c *Change) newNode() *cascade.Node {
	n := &cascade.Node{Ties: cascade.TiesOf(c.Resource, c.Namespace, c.Name, c.Then.Fields, c.last().Fields)}
	for _, e := range c.Edits {
		uninstalls := c.Record() != helm.Release{} && helm.StatusOf(e.After.Fields).Removes()
		switch {
		case e.Event == writers.Created && n.Began != 0:
			n.Replaced = e.Revision
			return n
		case n.Began == 0 && (e.Event == writers.Deleted || uninstalls):
			n.Began, n.BeganAt, n.Ended = e.Revision, e.Time, cascade.Pending
		}
		if uninstalls {
			n.IDs = cascade.TiesOf(c.Resource, c.Namespace, c.Name, c.Then.Fields, e.After.Fields).IDs
		}
		if e.Event == writers.Deleted && !e.After.exists() {
			n.Ended, n.EndedAt = e.Revision, e.Time
		}
	}
	if n.Began == 0 && (c.going() || c.Replaced()) { // the edits of routine objects are not read
		n.Began, n.Ended = 1, cascade.Pending
	}
	return n
}

func (it *item) irreplaceable() bool { return it.kind().Irreplaceable && !it.Routine }

// Vanishing reports whether an earlier object that cannot be made again is still being deleted.
func (c *Change) Vanishing() bool {
	return c.kind().Irreplaceable && !c.Routine && c.Then.exists() && c.Now.Terminating()
}

// awaited reports whether the object could return once its deletion has finished.
func (it *item) awaited() bool { return it.Vanishing() && !it.spared() }

// lasts reports whether what an object owns can serve its successor. What belongs to a pod or a task cannot, except for data.
func (d *decider) lasts(owner, owned *item) bool {
	task := owner.runsOnce() && !d.includes(Jobs)
	return owned.holdsData() || !task && (!owner.Routine || owner.Is("ReplicaSet"))
}

// above returns the changed objects that can make a controller create this one again.
func (d *decider) above(it *item) (all []*item) {
	for _, n := range d.account.Above(it.node, func(n *cascade.Node) bool { return d.lasts(d.byNode[n], it) }) {
		all = append(all, d.byNode[n])
	}
	return all
}

// choice has the deleted objects that return.
type choice struct {
	*decider
	chosen map[*item]bool
	roots  []*item // the chosen ones that nothing holds back
	isRoot map[*item]bool
}

// chooseDeleted returns the missing objects that no controller replaces, and those that went with them. One rule adds the rest:
// whatever makes a controller create something again first gets back what cannot be made again.
func (d *decider) chooseDeleted() map[*item]bool {
	c := &choice{decider: d, chosen: make(map[*item]bool), isRoot: make(map[*item]bool)}
	for _, it := range d.items {
		if it.mayReturn() && it.wanted() && d.reasonToStayDeleted(it) == "" {
			c.choose(it)
		}
	}
	for _, it := range d.items {
		if it.node == nil || it.node.Began == 0 || !it.irreplaceable() {
			continue
		}
		for _, above := range d.above(it) {
			if d.remakes(above, it) {
				c.rescue(it, above)
			}
		}
	}
	for before := -1; before < len(c.chosen); { // an object may have to wait for its owner
		before = len(c.chosen)
		for i := 0; i < len(c.roots); i++ { //nolint:intrange // follow adds roots
			c.follow(c.roots[i])
		}
	}
	revertsSync := slices.ContainsFunc(d.plan.Steps, func(s *Step) bool { return s.Action == Revert && s.IsSync() })
	for _, it := range d.items {
		if it.Is("Secret") && it.err() != nil && (len(c.chosen) > 0 || revertsSync) { // its ties are unknown
			c.choose(it)
		}
	}
	return c.chosen
}

func (it *item) mayReturn() bool {
	return it.Missing() && !it.spared() && it.successor == nil && it.reasonToLeave(writers.Deleted, nil) != Excluded
}

func (c *choice) choose(it *item) {
	if c.chosen[it] || !it.mayReturn() {
		return
	}
	c.chosen[it] = true
	safe := it.Now.exists() || c.assess(Recreate, it, it.Then.Fields)
	if safe && it.obstacle == "" && c.lasts(it, it) {
		c.roots, c.isRoot[it] = append(c.roots, it), true
	}
}

// rescue chooses an irreplaceable object, which a step on another would have a controller replace.
func (c *choice) rescue(it, above *item) {
	if len(it.remadeBy) == 0 && it.Is("Namespace") && it.awaited() { // its keys go with it
		c.roots = append(c.roots, it)
	}
	if !slices.Contains(it.remadeBy, above) {
		it.remadeBy = append(it.remadeBy, above)
	}
	c.choose(it)
}

// follow chooses what went with a returning object. It also takes what people had deleted earlier, since the moment to go back to.
func (c *choice) follow(root *item) {
	c.account.WalkAll(root.node, func(n, above *cascade.Node) bool {
		it, parent := c.byNode[n], c.byNode[above]
		switch {
		case !n.Outlived(root.node) && it.removedByController(), !c.lasts(parent, it):
			return false
		case it.irreplaceable():
			it.followed = it.followed || n.Outlived(root.node)
			c.rescue(it, root)
		case c.isRoot[parent] && !c.orphaned(it):
			c.choose(it)
		}
		return true
	})
}

// removedByController reports whether a deletion outside a cascade was a controller's decision, as that of a failed replica is.
func (it *item) removedByController() bool {
	return it.reasonToLeave(writers.Deleted, nil) == Controlled && (it.custom() || len(model.Owners(it.Then.Fields)) == 0)
}

// orphaned reports whether all owners of an object stay deleted.
func (c *choice) orphaned(it *item) bool {
	for _, uid := range it.node.Owners {
		owners := c.account.Named(uid)
		if len(owners) == 0 || owners[0].Began == 0 || c.isRoot[c.byNode[owners[0]]] {
			return false
		}
	}
	return len(it.node.Owners) > 0
}

// Beginnings returns, for each object that went with another, the revision at which the first deletion of its cascade began.
func (c *Cluster) Beginnings() map[*Change]int64 {
	d := &decider{Cluster: c}
	for _, change := range c.Changes {
		d.items = append(d.items, &item{Change: *change})
	}
	d.findCascades()
	first := make(map[*cascade.Node]int64)
	for root := range d.byNode {
		if root.Began <= 1 { // it stays, or its edits were not read
			continue
		}
		d.account.Walk(root, func(n, _ *cascade.Node) bool {
			first[n] = min(cmp.Or(first[n], n.Began), root.Began)
			return true
		})
	}
	all := make(map[*Change]int64)
	for i, it := range d.items {
		if began := first[it.node]; began != 0 && began < it.node.Began {
			all[c.Changes[i]] = began
		}
	}
	return all
}
