package decide

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/kube/activity/writers"
	"github.com/keelson-io/keelson/internal/kube/gitops"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
)

// link adds the references that controllers follow, but the garbage collector does not.
func (g *Graph) link(n *node, o *Live) {
	n.modified, n.readable = o.Revision, o.Fields != nil
	for _, link := range gitops.Trackers(o.Fields) {
		n.tracked, g.tracked[link] = true, append(g.tracked[link], n)
	}
	switch {
	case o.Is("PersistentVolumeClaim"):
		n.operated = slices.ContainsFunc(writers.Managers(o.Fields), func(name string) bool { return !writers.IsFamiliar(name) })
		n.deleted = o.Terminating()
		if !n.turnover && nested.String(o.Fields, "status", "phase") != "Lost" {
			g.claims = append(g.claims, n)
		}
	case o.Is("Secret") && mayBeGenerated(o):
		g.generated = append(g.generated, n)
	case o.Is("PersistentVolume"):
		g.volumes[o.Name] = o
		if ref := nested.Map(o.Fields, "spec", "claimRef"); ref != nil && !model.Released(o.Fields) {
			g.volumes[nested.String(ref, "namespace")+"/"+nested.String(ref, "name")] = o
		}
	case o.custom():
		n.identities, n.targets = gitops.Identities(o.resourceName(), o.Fields), namespacesIn(o.Fields)
		g.instances[o.resourceName()] = append(g.instances[o.resourceName()], n)
		var names []string
		if o.resourceName() == gitops.HelmCharts { // its HelmChartConfig has the same name
			names = append(names, o.Name)
		}
		eachText("", o.Fields["spec"], func(field, text string) {
			if referenceField.MatchString(field) {
				names = append(names, text)
			}
		})
		for _, namespace := range append([]string{o.Namespace, ""}, n.targets...) {
			for _, name := range names {
				g.readers[[2]string{namespace, name}] = append(g.readers[[2]string{namespace, name}], n)
			}
		}
	}
}

var referenceField = regexp.MustCompile(`(?i)(name|ref|secret|config|configmap)s?$`)

// volumeOf also finds a volume whose binding has only begun. It returns nil if there is none.
func (g *Graph) volumeOf(claim *node) *Live {
	return g.volumes[cmp.Or(claim.volume, claim.Namespace+"/"+claim.Name)]
}

// pending reports whether a claim is known to have no volume. It may get one, and data, at any time.
func (g *Graph) pending(claim *node) bool {
	return claim.readable && claim.volume == "" && g.volumeOf(claim) == nil
}

// eachText calls fn with each string in a value and the name of its field, and with each field's name alone.
func eachText(field string, value any, fn func(field, text string)) {
	if text := nested.String(value); text != "" {
		fn(field, text)
	}
	for name, part := range nested.Map(value) {
		fn("", name)
		eachText(name, part, fn)
	}
	for _, part := range nested.List(value) {
		eachText(field, part, fn)
	}
}

func namespacesIn(fields map[string]any) (names []string) {
	eachText("", fields["spec"], func(field, text string) {
		if strings.Contains(strings.ToLower(field), "namespace") {
			names = append(names, text)
		}
	})
	slices.Sort(names)
	return slices.Compact(names)
}

var word = regexp.MustCompile(`[\w.-]+`)

// droppedWords returns the words that settings lose, which may be the names of claims or namespaces.
func droppedWords(now, target map[string]any) map[string]bool {
	dropped := make(map[string]bool)
	for i, fields := range []map[string]any{now, target} {
		eachText("", []any{fields["spec"], fields["data"]}, func(_, text string) {
			for _, w := range word.FindAllString(text, -1) {
				dropped[w] = i == 0
			}
		})
	}
	return dropped
}

// reach is what controllers may delete in reaction to a step. An operator need not mark its claims, so
// it has whole namespaces: those of the custom resources involved, and of everything that they manage.
type reach struct {
	linked     []*node // through owners, trackers and references
	seen       map[*node]bool
	namespaces map[string]bool
	dropped    map[string]bool
}

// Instructs reports whether a controller may take its orders from the object.
func (o *Object) Instructs() bool { return o.custom() || o.kind().Settings }

// reachOf follows the links from an object that is about to become target, or to be deleted.
func (g *Graph) reachOf(it *item, target map[string]any) *reach {
	r := &reach{seen: make(map[*node]bool), namespaces: make(map[string]bool)}
	fields := it.Newest()
	start := &node{Object: it.Object, uid: model.UID(fields), identities: gitops.Identities(it.resourceName(), fields)}
	if it.custom() {
		start.targets = namespacesIn(fields)
	}
	queue := []*node{start}
	if it.Instructs() {
		r.dropped = droppedWords(it.Now.Fields, target)
		queue = append(queue, g.readers[[2]string{it.Namespace, it.Name}]...)
	} else if !it.exposes(target) {
		return r
	}
	for roots := len(queue); len(queue) > 0; queue, roots = queue[1:], roots-1 {
		n := queue[0]
		if r.seen[n] {
			continue
		}
		r.seen[n] = true
		if roots <= 0 {
			r.linked = append(r.linked, n)
		}
		if n != start || n.custom() || n.Is("Namespace") {
			r.namespaces[n.ContentsIn()] = true
		}
		for _, namespace := range n.targets {
			r.namespaces[namespace] = true
		}
		queue = append(queue, g.managedBy(n)...)
	}
	return r
}

// exposes reports whether a step may let a sync prune an object with data, because it changes its tracker or lifts a guard.
func (it *item) exposes(target map[string]any) bool {
	if !it.holdsData() {
		return false
	}
	lifted := slices.ContainsFunc(lostMarks(it.Now.Fields, target), func(p Path) bool {
		mayGuard := !it.kind().Container && !isGuard(target, p)
		return mayGuard || isGuard(it.Now.Fields, p)
	})
	return lifted || !slices.Equal(gitops.Trackers(it.Now.Fields), gitops.Trackers(target))
}

func (g *Graph) managedBy(n *node) []*node {
	all := slices.Clone(g.dependents[n.uid])
	for _, link := range n.identities {
		all = append(all, g.tracked[link]...)
	}
	if n.Is("CustomResourceDefinition") {
		all = append(all, g.instances[n.Name]...)
	}
	return all
}
