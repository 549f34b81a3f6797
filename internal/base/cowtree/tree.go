// Package cowtree is an ordered tree whose copies are free: a B+ tree with
// copy-on-write nodes. One goroutine edits it. Any number of others read older copies
// meanwhile, without a lock.
//
//	edit:    t.Edit() ── Set, Delete …  ── t (frozen by the next Edit)
//	readers:             old t, unchanged for ever
//
// Every node knows the sums of its items' counts and sizes (Weight), and an upper bound
// of their marks. Counting or measuring a range is therefore O(log n), and a search for
// recently marked items skips the subtrees that have none.
package cowtree

import (
	"math"
	"slices"
	"sort"
	"strings"
)

// Item is an entry of a tree. Items are immutable while they are in a tree.
type Item interface {
	// Key returns what the item is ordered by.
	Key() string
	Weight() Weight
}

// Weight is what an item adds to the sums of a tree.
type Weight struct {
	Count int   // 0 or more
	Size  int64 // in a unit that the items choose
	Mark  int64 // not added up: see AscendMarked
}

// maxItems is the maximum number of items in a leaf and of children in an inner node.
// 64 keeps copies small; between 16 and 128 the speed is about the same.
const maxItems = 64

// Tree is an ordered set of items. It is a value: an assignment makes a snapshot, which
// stays as it is once Edit is called. The zero Tree is empty. Call Edit before you
// change a tree.
//
// Invariant: a node is changed only if its owner is the tree's. Then this edit has made
// it, and no frozen tree can reach it.
type Tree[T Item] struct {
	root  *node[T]
	owner *edit
}

// edit identifies one call of Edit. It must not be empty, or all of them could have the
// same address.
type edit struct{ _ byte }

// node is a leaf (items) or an inner node (children). A leaf has the keys of its items,
// and an inner node the bounds between its children.
type node[T Item] struct {
	owner    *edit
	items    []T        // leaf: in order
	children []child[T] // inner: in order; nil in a leaf
	forks    forks      // of the keys
	size     int        // items below
	count    int        // sum of the items' counts
	weight   int64      // sum of the items' sizes
	mark     int64      // ≥ every item's mark
}

// child is a part of an inner node. Its keys are before end, and those of the next child
// are not. The last child has no end.
type child[T Item] struct {
	*node[T]
	end string
}

// Edit returns t for changing. Copies that were made before are frozen.
func (t Tree[T]) Edit() Tree[T] {
	t.owner = &edit{}
	return t
}

// Len returns the number of items.
func (t Tree[T]) Len() int {
	if t.root == nil {
		return 0
	}
	return t.root.size
}

// Count returns the sum of the items' counts.
func (t Tree[T]) Count() int {
	if t.root == nil {
		return 0
	}
	return t.root.count
}

// Get returns the item with key.
func (t Tree[T]) Get(key string) (item T, ok bool) {
	n := t.root
	if n == nil {
		return item, false
	}
	for n.children != nil {
		n = n.children[n.child(key)].node
	}
	if i, _, found := n.search(key); found {
		return n.items[i], true
	}
	return item, false
}

// keys returns how many keys n has.
func (n *node[T]) keys() int {
	if n.children == nil {
		return len(n.items)
	}
	return len(n.children) - 1
}

// key returns key i of n.
func (n *node[T]) key(i int) string {
	if n.children == nil {
		return n.items[i].Key()
	}
	return n.children[i].end
}

// search returns the index of n's first key that is not before key, and whether it is
// key itself. near is for forks.insert.
func (n *node[T]) search(key string) (i int, near string, found bool) {
	if n.forks.deep || n.keys() == 0 {
		i, found = sort.Find(n.keys(), func(i int) int { return strings.Compare(key, n.key(i)) })
		return i, "", found
	}
	i, _ = n.forks.follow(key, maxAt)
	near = n.key(i)
	same := common(key, near)
	if same == len(key) && same == len(near) {
		return i, near, true
	}
	i, more := n.forks.follow(key, same) // to the keys that are on the same side of key as near
	if near[same:] < key[same:] {
		i += more + 1
	}
	return i, near, false
}

// child returns the index of the child where key belongs.
func (n *node[T]) child(key string) int {
	i, _, found := n.search(key)
	if found {
		i++
	}
	return i
}

// first returns the first key below n.
func (n *node[T]) first() string {
	for n.children != nil {
		n = n.children[0].node
	}
	return n.items[0].Key()
}

// Set inserts item, or replaces the one with its key.
func (t *Tree[T]) Set(item T) {
	if t.root == nil {
		t.root = &node[T]{owner: t.owner}
	}
	t.root = t.root.editable(t.owner)
	right := t.root.set(t.owner, item)
	if right == nil {
		return
	}
	root := &node[T]{
		owner:    t.owner,
		children: append(make([]child[T], 0, maxItems+1), child[T]{t.root, right.first()}, child[T]{node: right}),
	}
	root.sum()
	t.root = root
}

// editable returns n itself if the edit owner has made it, else a copy.
func (n *node[T]) editable(owner *edit) *node[T] {
	if n.owner == owner {
		return n
	}
	c := *n
	c.owner = owner
	if n.children == nil {
		c.items = append(make([]T, 0, len(n.items)+1), n.items...)
	} else {
		c.children = append(make([]child[T], 0, len(n.children)+1), n.children...)
	}
	return &c
}

// set puts item below n, which is editable. If it had to split n, it returns the new
// node to the right of n.
func (n *node[T]) set(owner *edit, item T) (right *node[T]) {
	if n.children == nil {
		i, near, found := n.search(item.Key())
		w := item.Weight()
		n.mark = max(n.mark, w.Mark)
		n.count += w.Count
		n.weight += w.Size
		if found {
			old := n.items[i].Weight()
			n.items[i] = item
			n.count -= old.Count
			n.weight -= old.Size
			return nil
		}
		n.items = insert(n.items, i, item)
		n.forks.insert(item.Key(), near)
		n.size++
		if len(n.items) > maxItems {
			return n.split(owner, i == len(n.items)-1)
		}
		return nil
	}
	i := n.child(item.Key())
	into := n.children[i].editable(owner)
	n.children[i].node = into
	size, count, weight := into.size, into.count, into.weight
	right = into.set(owner, item)
	n.size += into.size - size
	n.count += into.count - count
	n.weight += into.weight - weight
	n.mark = max(n.mark, into.mark)
	if right == nil {
		return nil
	}
	n.size += right.size
	n.count += right.count
	n.weight += right.weight
	n.mark = max(n.mark, right.mark)
	bound := right.first()
	_, near, _ := n.search(bound)
	n.forks.insert(bound, near)
	n.children = insert(n.children, i+1, child[T]{right, n.children[i].end})
	n.children[i].end = bound
	if len(n.children) > maxItems {
		return n.split(owner, i == len(n.children)-2)
	}
	return nil
}

// split moves the upper half of n to a new node and returns that. If keys arrive in
// ascending order, it moves only the end, so that n stays full.
func (n *node[T]) split(owner *edit, ascending bool) *node[T] {
	at := maxItems / 2
	if ascending {
		at = maxItems - 1
	}
	right := &node[T]{owner: owner}
	if n.children == nil {
		right.items = append(make([]T, 0, maxItems+1), n.items[at:]...)
		n.items = truncate(n.items, at)
	} else {
		right.children = append(make([]child[T], 0, maxItems+1), n.children[at:]...)
		n.children = truncate(n.children, at)
	}
	n.sum()
	right.sum()
	return right
}

// sum recomputes the sums and the forks of n.
func (n *node[T]) sum() {
	n.forks = forks{}
	for i, before := 0, ""; i < n.keys(); i++ {
		key := n.key(i)
		n.forks.insert(key, before)
		before = key
	}
	n.size, n.count, n.weight, n.mark = len(n.items), 0, 0, 0
	for _, item := range n.items {
		w := item.Weight()
		n.count += w.Count
		n.weight += w.Size
		n.mark = max(n.mark, w.Mark)
	}
	for _, child := range n.children {
		n.size += child.size
		n.count += child.count
		n.weight += child.weight
		n.mark = max(n.mark, child.mark)
	}
}

// Delete removes the item with key, if there is one.
func (t *Tree[T]) Delete(key string) {
	if _, ok := t.Get(key); !ok {
		return
	}
	t.root = t.root.editable(t.owner)
	t.root.delete(t.owner, key)
	for len(t.root.children) == 1 {
		t.root = t.root.children[0].node
	}
	if t.root.size == 0 {
		t.root = nil
	}
}

// delete removes the item with key, which exists, from below n, which is editable.
func (n *node[T]) delete(owner *edit, key string) {
	if n.children == nil {
		i, _, _ := n.search(key)
		w := n.items[i].Weight()
		n.items = remove(n.items, i)
		n.forks.remove(i)
		n.size--
		n.count -= w.Count
		n.weight -= w.Size
		return
	}
	i := n.child(key)
	from := n.children[i].editable(owner)
	n.children[i].node = from
	count, weight := from.count, from.weight
	from.delete(owner, key)
	n.size--
	n.count += from.count - count
	n.weight += from.weight - weight
	switch {
	case from.size == 0:
		n.remove(i)
	case from.keys() < maxItems/4:
		n.merge(owner, i)
	}
}

// remove removes child i. The next child, if there is one, gets its keys.
func (n *node[T]) remove(i int) {
	if n.keys() > 0 {
		n.forks.remove(min(i, n.keys()-1))
	}
	n.children = remove(n.children, i)
}

// merge joins child i, which has little in it, with a neighbour, if both fit into one
// node with room to spare.
func (n *node[T]) merge(owner *edit, i int) {
	left := i
	if i == len(n.children)-1 {
		left = i - 1
	}
	if left < 0 || n.children[left].keys()+n.children[left+1].keys() > maxItems*3/4 {
		return
	}
	into, from := n.children[left].editable(owner), n.children[left+1].node
	into.items = append(into.items, from.items...)
	if from.children != nil {
		into.children[into.keys()].end = n.children[left].end
		into.children = append(into.children, from.children...)
	}
	into.sum()
	n.children[left+1].node = into
	n.remove(left)
}

// Ascend calls fn for the items from key on, in order, until fn returns false.
func (t Tree[T]) Ascend(from string, fn func(T) bool) {
	if t.root != nil {
		t.root.ascend(from, true, math.MinInt64, fn)
	}
}

// AscendMarked is Ascend for the items with a mark of at least mark. It may pass others
// to fn too, since the mark of a subtree is an upper bound.
func (t Tree[T]) AscendMarked(from string, mark int64, fn func(T) bool) {
	if t.root != nil {
		t.root.ascend(from, true, mark, fn)
	}
}

func (n *node[T]) ascend(from string, bounded bool, mark int64, fn func(T) bool) bool {
	if n.mark < mark {
		return true
	}
	i := 0
	if n.children == nil {
		if bounded {
			i, _, _ = n.search(from)
		}
		for ; i < len(n.items); i++ {
			if !fn(n.items[i]) {
				return false
			}
		}
		return true
	}
	if bounded {
		i = n.child(from)
	}
	for ; i < len(n.children); i++ {
		if !n.children[i].ascend(from, bounded, mark, fn) {
			return false
		}
		bounded = false
	}
	return true
}

// CountBefore returns the sum of the counts of the items before key.
func (t Tree[T]) CountBefore(key string) int {
	return t.CountBeforeAt(key, math.MaxInt64, nil)
}

// CountBeforeAt returns a sum over the items before key: the item's count if its mark
// is at most mark, else fn(item). It does not visit subtrees without such a higher
// mark.
func (t Tree[T]) CountBeforeAt(key string, mark int64, fn func(T) int) int {
	total := 0
	for n := t.root; n != nil; {
		if n.children == nil {
			i, _, _ := n.search(key)
			return total + countItems(n.items[:i], mark, fn)
		}
		i := n.child(key)
		for _, child := range n.children[:i] {
			total += child.countAt(mark, fn)
		}
		n = n.children[i].node
	}
	return total
}

func (n *node[T]) countAt(mark int64, fn func(T) int) int {
	if n.mark <= mark {
		return n.count
	}
	total := countItems(n.items, mark, fn)
	for _, child := range n.children {
		total += child.countAt(mark, fn)
	}
	return total
}

func countItems[T Item](items []T, mark int64, fn func(T) int) int {
	total := 0
	for _, item := range items {
		if w := item.Weight(); w.Mark <= mark {
			total += w.Count
		} else {
			total += fn(item)
		}
	}
	return total
}

// Size returns the sum of the items' sizes.
func (t Tree[T]) Size() int64 {
	if t.root == nil {
		return 0
	}
	return t.root.weight
}

// SizeBefore returns the sum of the sizes of the items before key.
func (t Tree[T]) SizeBefore(key string) int64 {
	total := int64(0)
	for n := t.root; n != nil; {
		if n.children == nil {
			i, _, _ := n.search(key)
			for _, item := range n.items[:i] {
				total += item.Weight().Size
			}
			return total
		}
		i := n.child(key)
		for _, child := range n.children[:i] {
			total += child.weight
		}
		n = n.children[i].node
	}
	return total
}

func insert[E any](s []E, i int, e E) []E {
	if cap(s) == len(s) { // allocate once for all later inserts
		s = append(make([]E, 0, maxItems+1), s...)
	}
	return slices.Insert(s, i, e)
}

func remove[E any](s []E, i int) []E { return slices.Delete(s, i, i+1) }

// truncate shortens s, and clears the rest so that the garbage collector can free it.
func truncate[E any](s []E, n int) []E {
	clear(s[n:])
	return s[:n]
}
