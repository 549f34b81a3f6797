package decide

import (
	"maps"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/kube/activity/writers"
	"github.com/keelson-io/keelson/internal/kube/gitops"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
)

// Graph has the references among the current objects, without their fields. Its zero value is empty.
type Graph struct {
	byUID      map[string]*node
	dependents map[string][]*node    // by the UID of their owner
	mounts     map[[2]string][]*node // the pods that use a claim, by its namespace and name
	unreadable string                // an object that may hold data, and whose owners are unknown

	// For reach.go.
	tracked   map[gitops.Link][]*node
	readers   map[[2]string][]*node // the custom resources that may refer to an object, by its namespace and name
	instances map[string][]*node    // by the name of their definition
	claims    []*node
	generated []*node          // the Secrets that have values from neither a chart nor a sync
	volumes   map[string]*Live // by name, and by the namespace and name of their claim
}

type node struct {
	Object
	uid, owner string
	created    int64
	precious   bool   // see lossOf
	spared     bool   // the user has excluded or protected it
	turnover   bool   // only set for a dependent
	volume     string // of a claim
	entries    string // of a Secret; see entriesOf
	replicas   int64  // of a StatefulSet that can be scaled to zero and back without a loss

	readable   bool
	modified   int64
	tracked    bool
	deleted    bool // a claim that lasts only as long as its pods
	operated   bool // a claim that an unfamiliar program has written
	identities []gitops.Link
	targets    []string // the namespaces that a custom resource names
}

// Add adds a current object from a namespace in which undo may delete its owner.
func (g *Graph) Add(o *Live) {
	if matters := o.holdsData() || o.custom(); matters && o.Fields == nil {
		g.unreadable = o.Title
	}
	g.AddDistant(o)
}

// AddDistant adds a current object that only a controller can reach.
func (g *Graph) AddDistant(o *Live) {
	if g.byUID == nil {
		g.byUID, g.dependents, g.mounts = make(map[string]*node), make(map[string][]*node), make(map[[2]string][]*node)
		g.tracked, g.readers = make(map[gitops.Link][]*node), make(map[[2]string][]*node)
		g.instances, g.volumes = make(map[string][]*node), make(map[string]*Live)
	}
	if o.Fields == nil {
		g.link(&node{Object: o.Object, created: o.Created}, o)
		return
	}
	protected, _ := protection(o.Fields)
	n := &node{Object: o.Object, uid: model.UID(o.Fields), created: o.Created}
	n.precious, n.spared = lossOf(&o.Object, o.Fields) != "", o.Excluded || protected
	g.byUID[n.uid] = n
	for _, ref := range model.Owners(o.Fields) {
		n.owner, n.turnover = nested.String(ref, "uid"), writers.IsTurnover(o.Resource, o.Fields)
		g.dependents[n.owner] = append(g.dependents[n.owner], n)
	}
	g.link(n, o)
	switch o.Resource.Kind {
	case "Secret":
		n.entries = entriesOf(o.Fields)
	case "PersistentVolumeClaim":
		n.volume = model.VolumeOf(o.Fields)
	case "StatefulSet":
		if n.owner == "" && !model.DeletesClaims(o.Fields, "whenScaled") {
			n.replicas = nested.Get[int64](o.Fields, "spec", "replicas")
		}
	case "Pod":
		for _, volume := range nested.List(o.Fields, "spec", "volumes") {
			claim := [2]string{o.Namespace, nested.String(volume, "persistentVolumeClaim", "claimName")}
			g.mounts[claim] = append(g.mounts[claim], n)
		}
	}
}

// entriesOf names the entries of a Secret.
func entriesOf(secret map[string]any) string {
	return strings.Join(slices.Sorted(maps.Keys(nested.Map(secret, "data"))), " ")
}

func (g *Graph) podsOf(claim *Object) []*node {
	return g.mounts[[2]string{claim.Namespace, claim.Name}]
}

// below returns the objects that the garbage collector may delete with an owner.
func (g *Graph) below(owner map[string]any) (all []*node) {
	seen := make(map[*node]bool) // references can form a cycle
	for queue := slices.Clone(g.dependents[model.UID(owner)]); len(queue) > 0; queue = queue[1:] {
		if n := queue[0]; !seen[n] {
			seen[n] = true
			all = append(all, n)
			queue = append(queue, g.dependents[n.uid]...)
		}
	}
	return all
}

// dependent returns a matching one of those, or nil. It ignores what Kubernetes replaces routinely, unless that holds data.
func (g *Graph) dependent(owner map[string]any, matches func(*node) bool) *node {
	for _, n := range g.below(owner) {
		if (n.precious || !n.turnover) && matches(n) {
			return n
		}
	}
	return nil
}
