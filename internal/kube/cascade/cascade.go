// Package cascade answers "what went with it?" for log, undo and undelete. It is pure.
//
// An object goes with its owner, with the sync or Helm release that tracks it, with its namespace and with its
// definition. A Secret also goes with the object for which it was generated. Whatever goes with such an object belongs to the
// same cascade, however long the chain.
//
// The callers differ only in how they read the history, and in which members of a cascade they show or restore.
package cascade

import (
	"math"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/kube/gitops"
	"github.com/keelson-io/keelson/internal/kube/helm"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/object"
)

// Ties relate an object to others. Each string is among the IDs of another object.
type Ties struct {
	IDs []string

	Owners     []string
	Trackers   []string // syncs and Helm releases
	Containers []string // its namespace and its definition
	Inputs     []string // the source and the settings that a sync reads; no deletion follows this tie
	Outputs    []string // the Secret that its controller generates, as secrets/NAMESPACE/NAME
}

// TiesOf returns the ties of all given versions of an object. Without a readable one, it returns those that follow from its key.
func TiesOf(r object.Resource, namespace, name string, versions ...map[string]any) (t Ties) {
	resource := r.Name + "." + r.Group
	switch {
	case model.Builtin(r.Kind).Container:
		t.IDs = []string{r.Kind + "/" + name}
	case r.Kind == "Service", model.Builtin(r.Kind).Settings, r.Group == gitops.FluxSources:
		t.IDs = []string{gitops.Link{Resource: strings.TrimSuffix(resource, "."), Namespace: namespace, Name: name}.String()}
	}
	if namespace != "" {
		t.Containers = []string{"Namespace/" + namespace}
	}
	if r.Kind == "" && r.Name != "" {
		t.Containers = append(t.Containers, "CustomResourceDefinition/"+resource)
	}
	for _, fields := range versions {
		t.add(r, fields)
		if secret := gitops.OutputOf(resource, fields); secret != "" {
			t.Outputs = appendNew(t.Outputs, gitops.Link{Resource: "secrets", Namespace: namespace, Name: secret}.String())
		}
		if r.Kind == "Endpoints" && fields != nil && len(model.Owners(fields)) == 0 { // the API server deletes them with their Service
			t.Owners = appendNew(t.Owners, gitops.Link{Resource: "services", Namespace: namespace, Name: name}.String())
		}
		if release := helm.RecordOf(namespace, name); release.Name != "" && helm.StatusOf(fields).Removes() {
			t.IDs = appendNew(t.IDs, gitops.ReleaseLink(release).String())
		}
	}
	return t
}

func (t *Ties) add(r object.Resource, fields map[string]any) {
	t.IDs = appendNew(t.IDs, model.UID(fields))
	for _, link := range gitops.Identities(r.Name+"."+r.Group, fields) {
		t.IDs = appendNew(t.IDs, link.String())
		for _, input := range gitops.InputsOf(fields) {
			t.Inputs = appendNew(t.Inputs, input.String())
		}
	}
	for _, ref := range model.Owners(fields) {
		t.Owners = appendNew(t.Owners, nested.String(ref, "uid"))
	}
	if r.Kind == "Secret" {
		t.Owners = appendNew(t.Owners, model.AccountOf(fields))
	}
	for _, link := range gitops.Trackers(fields) {
		t.Trackers = appendNew(t.Trackers, link.String())
	}
}

func appendNew(ids []string, id string) []string {
	if id == "" || slices.Contains(ids, id) {
		return ids
	}
	return append(ids, id)
}

// Pending is the revision of what has not happened yet, but is due.
const Pending = math.MaxInt64 - 1

// window is how far apart two deletions may be if only a name ties them, as it does a sync and its objects.
const window = 30 * time.Minute

// Node is one object, from its creation to its deletion.
type Node struct {
	Ties

	// The revisions of its deletion; 0 if it stays. Helm begins to delete a release by marking its record.
	Began, Ended     int64
	BeganAt, EndedAt time.Time // zero if they are unknown

	Replaced int64 // the revision at which another object took its name; 0 if none has
}

// Outlived reports whether the object was still there when the deletion of another began.
func (n *Node) Outlived(other *Node) bool { return n.Ended >= other.Began }

// named reports whether a tie by name still meant this object when the deletion of another began.
func (n *Node) named(by *Node) bool { return n.Replaced == 0 || by.Began < n.Replaced }

// longBefore reports whether the object had been gone for longer than the window when the deletion of another began.
func (n *Node) longBefore(other *Node) bool {
	return !n.EndedAt.IsZero() && other.BeganAt.Sub(n.EndedAt) > window
}

// leftBehind reports whether an object that is tied to this one by name has stayed after its deletion.
func (n *Node) leftBehind(tied *Node) bool {
	return tied.Began == 0 || tied.Began == Pending || !n.named(tied) || n.longBefore(tied)
}

// pruned reports whether a tracked object was deleted because of this one.
func (n *Node) pruned(tracked *Node) bool { return tracked.Outlived(n) && !n.leftBehind(tracked) }

// Lost reports whether a Secret is the last output of this object, and was deleted along with it. People delete the two in either order.
func (n *Node) Lost(secret *Node) bool {
	output := slices.ContainsFunc(n.Outputs, func(id string) bool { return slices.Contains(secret.IDs, id) })
	return output && !n.leftBehind(secret) && secret.named(n) && !secret.longBefore(n)
}

// Account has the objects among which cascades are looked for. Its zero value is empty.
type Account struct {
	byID, byOutput            map[string][]*Node
	owned, tracked, contained map[string][]*Node // the deleted ones, by the ID that they refer to
}

// Add adds an object, whose ties must not change afterwards.
func (a *Account) Add(n *Node) {
	index(&a.byID, n.IDs, n)
	index(&a.byOutput, n.Outputs, n)
	if n.Began != 0 {
		index(&a.owned, n.Owners, n)
		index(&a.tracked, n.Trackers, n)
		index(&a.contained, n.Containers, n)
	}
}

func index(by *map[string][]*Node, ids []string, n *Node) {
	if *by == nil {
		*by = make(map[string][]*Node)
	}
	for _, id := range ids {
		(*by)[id] = append((*by)[id], n)
	}
}

// Named returns the objects that have an ID.
func (a *Account) Named(id string) []*Node { return a.byID[id] }

// Walk visits the objects that went with root, each after the parent that ties it to the cascade. If visit
// returns false, the walk does not continue below that object, and may visit it again with another parent.
func (a *Account) Walk(root *Node, visit func(n, parent *Node) bool) {
	a.WalkAll(root, func(n, parent *Node) bool { return (n.Outlived(root) || parent.Lost(n)) && visit(n, parent) })
}

// WalkAll is Walk with the dependents, outputs and contents that were gone before the deletion of root began.
func (a *Account) WalkAll(root *Node, visit func(n, parent *Node) bool) {
	seen := map[*Node]bool{root: true} // references can form a cycle
	for queue := []*Node{root}; len(queue) > 0; queue = queue[1:] {
		for _, n := range a.below(queue[0]) {
			if !seen[n] && visit(n, queue[0]) {
				seen[n] = true
				queue = append(queue, n)
			}
		}
	}
}

func (a *Account) below(parent *Node) (all []*Node) {
	for _, id := range parent.IDs {
		all = append(all, a.owned[id]...)
		for _, n := range a.contained[id] {
			if parent.named(n) {
				all = append(all, n)
			}
		}
		for _, n := range a.tracked[id] {
			if parent.pruned(n) {
				all = append(all, n)
			}
		}
	}
	for _, id := range parent.Outputs {
		for _, n := range a.byID[id] {
			if !parent.leftBehind(n) {
				all = append(all, n)
			}
		}
	}
	return all
}

// Above returns the objects that can make a controller create this one again, deleted or not: its owners and trackers, those whose
// output it is, their inputs, and so on upwards. It leaves out those that through rejects, and what is above them.
func (a *Account) Above(n *Node, through func(*Node) bool) []*Node {
	all := []*Node{n}
	for i := 0; i < len(all); i++ {
		var parents []*Node
		for _, id := range slices.Concat(all[i].Owners, all[i].Trackers, all[i].Inputs) {
			parents = append(parents, a.byID[id]...)
		}
		for _, id := range all[i].IDs {
			parents = append(parents, a.byOutput[id]...)
		}
		for _, parent := range parents {
			if !slices.Contains(all, parent) && through(parent) {
				all = append(all, parent)
			}
		}
	}
	return all[1:]
}
