package web

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/keelson-io/keelson/internal/base/cowtree"
	"github.com/keelson-io/keelson/internal/base/printable"
	"github.com/keelson-io/keelson/internal/kube/object"
)

// index holds the live keys and the recent changes.
type index struct {
	mu       sync.RWMutex
	revision int64
	keys     cowtree.Tree[*liveKey]
	groups   map[group]*usage
	recent   [feeds][]Change // sorted by revision after trim

	// These say what the feeds lack.
	dropped   [feeds]map[group]int64 // the newest revision that trim has dropped
	sampled   int64                  // up to this revision, a long history has sent only a few writes of each key
	compacted *atomic.Int64          // see Options

	described descriptions

	deletedAt    map[string]int64 // the revision of each namespace's last deletion
	terminating  map[string]Write // the namespaces whose deletion is in progress
	lastDeletion map[feedIn]Write // it stands for the others while its namespace is terminating
	emptying     map[string]span  // by resource, the last deletion of its definition
}

// span is the revisions from the start of a deletion to its end. until is 0 while it is in progress.
type span struct{ from, until int64 }

// liveKey is a key that exists.
type liveKey struct{ Write }

// Key implements cowtree.Item.
func (l *liveKey) Key() string { return l.Write.Key }

// Weight implements cowtree.Item.
func (l *liveKey) Weight() cowtree.Weight { return cowtree.Weight{Count: 1, Size: l.Size} }

type group struct{ resource, namespace string }

type usage struct{ n, bytes int64 }

func newIndex(compacted *atomic.Int64) *index {
	x := &index{
		groups: make(map[group]*usage), keys: cowtree.Tree[*liveKey]{}.Edit(), compacted: compacted, lastDeletion: make(map[feedIn]Write),
		deletedAt: make(map[string]int64), terminating: make(map[string]Write), emptying: make(map[string]span),
	}
	for f := range feeds {
		x.dropped[f] = make(map[group]int64)
	}
	return x
}

// follow applies a change from the watch.
func (x *index) follow(c Change) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.keys = x.keys.Edit() // somebody may read those that there were
	x.add(c)
}

// load applies a write during the initial load, when there are no readers yet.
func (x *index) load(w Write) { x.add(Change{Write: w}) }

func (x *index) add(c Change) {
	x.revision = max(x.revision, c.Revision)
	in := group{c.Resource, c.Namespace}
	sum := x.groups[in]
	if sum == nil {
		sum = &usage{}
		x.groups[in] = sum
	}
	before, was := x.keys.Get(c.Key)
	if was {
		sum.n, sum.bytes = sum.n-1, sum.bytes-before.Size
		if c.Created.IsZero() { // only the first version of a plain key has the time
			c.Created = before.Created
		}
	}
	if c.Deleted {
		x.keys.Delete(c.Key)
	} else {
		x.keys.Set(&liveKey{c.Write})
		sum.n, sum.bytes = sum.n+1, sum.bytes+c.Size
	}
	if sum.n == 0 {
		delete(x.groups, in)
	}
	if !c.Quiet {
		x.record(c)
	}
}

// revisionOf returns the revision of a key, 0 if it does not exist, or the store's revision
// if key is empty.
func (x *index) revisionOf(key string) int64 {
	x.mu.RLock()
	defer x.mu.RUnlock()
	if key == "" {
		return x.revision
	}
	if l, ok := x.keys.Get(key); ok {
		return l.Revision
	}
	return 0
}

// snapshot returns an immutable view of the keys.
func (x *index) snapshot() (keys cowtree.Tree[*liveKey], revision int64) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.keys, x.revision
}

// usageRow is the number and size of the keys in a resource or namespace.
type usageRow struct {
	Name         string
	Count, Bytes int64
}

// sums returns what fills the store, the largest first, by resource and by namespace.
func (x *index) sums() (resources, namespaces []usageRow) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	byResource, byNamespace := make(map[string]*usageRow), make(map[string]*usageRow)
	add := func(to map[string]*usageRow, name string, a *usage) {
		if to[name] == nil {
			to[name] = &usageRow{Name: name}
		}
		to[name].Count += a.n
		to[name].Bytes += a.bytes
	}
	for g, a := range x.groups {
		add(byResource, g.resource, a)
		if g.namespace != "" {
			add(byNamespace, g.namespace, a)
		}
	}
	return largest(byResource), largest(byNamespace)
}

func largest(shares map[string]*usageRow) []usageRow {
	all := make([]usageRow, 0, len(shares))
	for _, s := range shares {
		all = append(all, *s)
	}
	slices.SortFunc(all, func(a, b usageRow) int { return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(a.Name, b.Name)) })
	return all
}

// commonKinds are the resources that people look for, in the order in which lists show them.
var commonKinds = strings.Fields(`deployments.apps statefulsets.apps daemonsets.apps cronjobs.batch services ingresses.networking.k8s.io
	pods jobs.batch configmaps secrets persistentvolumeclaims persistentvolumes namespaces nodes`)

func kindRank(resource string) int {
	if i := slices.Index(commonKinds, resource); i >= 0 {
		return i
	}
	return len(commonKinds)
}

// kind is a choice of the resource filter.
type kind struct {
	Resource, Name, Group string
	Count                 int
}

// kindsOf counts objects by resource. It also lists the others, which may have no objects.
func kindsOf(objects []*Write, others []string) (kinds []kind) {
	counts := make(map[string]int)
	for _, resource := range others {
		counts[resource] = 0
	}
	for _, w := range objects {
		counts[w.Resource]++
	}
	for resource, n := range counts {
		if name, group, _ := strings.Cut(resource, "."); resource != "" && printable.Line(resource) == resource { // see namespaces
			kinds = append(kinds, kind{resource, name, group, n})
		}
	}
	slices.SortFunc(kinds, func(a, b kind) int {
		return cmp.Or(kindRank(a.Resource)-kindRank(b.Resource), cmp.Compare(a.Resource, b.Resource))
	})
	return kinds
}

// query is a search.
type query struct {
	Text, Resource, Namespace string
	Sort                      string // one of orders
}

// covers reports whether the query can match keys of a group.
func (q query) covers(g group) bool {
	return cmp.Or(q.Resource, g.resource) == g.resource && cmp.Or(q.Namespace, g.namespace) == g.namespace
}

// sortOrders are the explicit orders of a list. By default, the best matches come first.
var sortOrders = map[string]func(a, b *Write) int{
	"size":     func(a, b *Write) int { return cmp.Compare(b.Size, a.Size) },
	"age":      func(a, b *Write) int { return b.Created.Compare(a.Created) },
	"revision": func(a, b *Write) int { return cmp.Compare(b.Revision, a.Revision) },
}

// find returns what matches, in order.
func (x *index) find(q query) []*Write {
	keys, _ := x.snapshot()
	ranks, terms := make(map[int][]*Write), termsOf(q.Text)
	keys.Ascend("", func(l *liveKey) bool {
		if rank, ok := q.match(terms, &l.Write); ok {
			rank = rank*(len(commonKinds)+1) + kindRank(l.Resource)
			ranks[rank] = append(ranks[rank], &l.Write)
		}
		return true
	})
	var found []*Write
	for _, rank := range slices.Sorted(maps.Keys(ranks)) {
		found = append(found, ranks[rank]...)
	}
	if order := sortOrders[q.Sort]; order != nil {
		slices.SortFunc(found, func(a, b *Write) int { return cmp.Or(order(a, b), strings.Compare(a.Key, b.Key)) })
	}
	return found
}

// term is one word of a search: "web", or qualified as in "shop/web" and "deploy/web".
type term struct{ within, name word }

// word is one half of a term, and the resource that it names, if any.
type word struct{ text, resource string }

func termsOf(text string) (terms []term) {
	for _, field := range strings.Fields(strings.ToLower(text)) {
		within, name, ok := strings.Cut(field, "/")
		if !ok || within == "" || strings.Contains(name, "/") { // a word, or a key
			within, name = "", field
		}
		terms = append(terms, term{wordOf(within), wordOf(name)})
	}
	return terms
}

func wordOf(text string) word {
	w := word{text: text}
	if r, ok := object.FindResource(text); ok {
		if w.resource = r.Name; r.Group != "" {
			w.resource += "." + r.Group
		}
	}
	return w
}

// match reports whether all terms match, and how well: 0 is best.
func (q query) match(terms []term, w *Write) (rank int, ok bool) {
	if !q.covers(group{w.Resource, w.Namespace}) {
		return 0, false
	}
	for _, t := range terms {
		n := t.rank(w)
		if n < 0 {
			return 0, false
		}
		rank += n
	}
	return rank, true
}

func (t term) rank(w *Write) int {
	if in := t.within; in.text != "" && in.resource != w.Resource && !strings.Contains(w.Namespace, in.text) && !strings.Contains(strings.ToLower(w.Key), in.text+"/"+t.name.text) {
		return -1
	}
	name, text := strings.ToLower(w.Name), t.name.text
	switch {
	case name == text:
		return 0
	case t.within.text == "" && t.name.resource == w.Resource && w.Resource != "":
		return 1
	case strings.HasPrefix(name, text):
		return 2
	case strings.Contains(name, text):
		return 3
	case t.within.text == "" && (strings.Contains(w.Namespace, text) || strings.Contains(w.Resource, text)):
		return 4
	case strings.Contains(strings.ToLower(w.Key), text) && strings.Contains(text, "/"):
		return 5
	}
	return -1
}
