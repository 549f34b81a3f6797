package undo

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/base/nested"
	"github.com/keelson-io/keelson/internal/kube/objects"
	"github.com/keelson-io/keelson/pkg/object"
	"github.com/keelson-io/keelson/pkg/past"
	"github.com/keelson-io/keelson/pkg/past/change"
)

const (
	reclaimPolicy   = "persistentVolumeReclaimPolicy"
	retentionPolicy = "persistentVolumeClaimRetentionPolicy"
)

// holdsData reports whether deleting an object of the resource destroys more than the history can restore.
func holdsData(r object.Resource) bool {
	snapshot := strings.HasSuffix(r.Group, "snapshot.storage.k8s.io") && !strings.HasSuffix(r.Name, "classes")
	return snapshot || slices.Contains([]string{"PersistentVolumeClaim", "PersistentVolume", "Namespace", "CustomResourceDefinition"}, r.Kind)
}

// loss says how deleting an object can destroy data, apart from its dependents; "" if it cannot.
func loss(r object.Resource, fields map[string]any) string {
	switch finalizers := nested.List(fields, "metadata", "finalizers"); {
	case holdsData(r):
		return "it may hold data"
	case r.Kind == "StatefulSet" && deletesClaims(fields, "whenDeleted"):
		return "its retention policy deletes its claims"
	case r.Kind == "" && len(finalizers) > 0:
		return "its finalizer " + nested.String(finalizers[0]) + " may destroy what it manages"
	case nested.String(fields, "metadata", "annotations", "helm.sh/resource-policy") == "keep":
		return "its chart asks to keep it"
	}
	return ""
}

func deletesClaims(set map[string]any, when string) bool {
	return nested.String(set, "spec", retentionPolicy, when) == "Delete" && len(nested.List(set, "spec", "volumeClaimTemplates")) > 0
}

// lossByDeletion is loss with the object's dependents, which may also be older objects that it has adopted.
func (p *planner) lossByDeletion(g *graph, d *difference) string {
	if why := loss(d.Resource, d.now); why != "" {
		return why
	}
	if n := g.dependent(uidOf(d.now), func(n *node) bool { return n.precious || n.created <= p.Revision && !n.disposable }); n != nil {
		return "it owns " + n.title
	}
	if g.unreadable != "" {
		return "it may own " + g.unreadable + ", which cannot be read"
	}
	return ""
}

// keepDependencies spares what the objects that stay for their data still need, such as a database's password.
func (p *planner) keepDependencies(context.Context) error {
	p.plan.Steps = slices.DeleteFunc(p.plan.Steps, func(s *Step) bool {
		i := slices.IndexFunc(p.kept, func(kept *difference) bool { return s.Action == Delete && kept.mayNeed(s.difference) })
		if i >= 0 {
			p.leave(Data, s.difference, "not deleted: "+p.kept[i].title()+" stays, and may need it")
		}
		return i >= 0
	})
	return nil
}

func (d *difference) mayNeed(other *difference) bool {
	if d.Namespace != other.Namespace && d.Namespace != "" && other.Namespace != "" || d.now["spec"] == nil {
		return false
	}
	switch other.Resource.Kind {
	case "NetworkPolicy":
		return d.Namespace != "" && !holdsData(d.Resource)
	case "Secret", "ConfigMap", "ServiceAccount", "Service", "StorageClass", "PriorityClass":
		return d.Resource.Kind != "CustomResourceDefinition" && strings.Contains(valueText(d.now["spec"]), ":"+valueText(other.Name))
	}
	return false
}

// protectData keeps the fields whose earlier values could destroy data. kind is empty for a custom resource.
func (r *reversion) protectData(kind string) {
	keep := func(path ...string) {
		if r.take(r.now, path) {
			r.kept = append(r.kept, kept{Data, strings.Join(path, ".")})
		}
	}
	keepPolicy := func(path ...string) {
		if policy := nested.String(r.now, path...); policy == "Retain" || policy == "Orphan" {
			keep(path...)
		}
	}
	switch kind {
	case "PersistentVolume":
		keep("spec", "claimRef")
		keep("spec", "capacity")
		keepPolicy("spec", reclaimPolicy)
	case "PersistentVolumeClaim":
		keep("spec", "resources")
	case "StatefulSet":
		keepPolicy("spec", retentionPolicy, "whenDeleted")
		keepPolicy("spec", retentionPolicy, "whenScaled")
		if !deletesClaims(r.target, "whenScaled") {
			break
		}
		keep("spec", "ordinals")
		if nested.Get[int64](r.target, "spec", "replicas") < nested.Get[int64](r.now, "spec", "replicas") {
			keep("spec", "replicas")
		}
	case "CustomResourceDefinition": // the API server prunes the fields that a schema lacks
		removes := func(f change.Field) bool {
			return strings.HasPrefix(f.Path, "spec.versions") && (f.After == nil || f.After == false)
		}
		if slices.ContainsFunc(change.Compare(r.now, r.target), removes) {
			keep("spec")
		}
	case "":
		keepPolicy("spec", "deletionPolicy")
	}
}

// graph has the owner references among the current objects.
type graph struct {
	exists     map[string]bool    // by UID
	dependents map[string][]*node // by the UID of their owner
	unreadable string             // an object that holds data, and whose owners are unknown
}

type node struct {
	uid, title string
	created    int64
	data       bool // see holdsData
	precious   bool // see loss
	disposable bool
}

// graphOf returns the graph of a namespace, or with "", of the cluster.
func (p *planner) graphOf(ctx context.Context, namespace string) (*graph, error) {
	if g := cmp.Or(p.graphs[""], p.graphs[namespace]); g != nil {
		return g, nil
	}
	g, short := &graph{exists: make(map[string]bool), dependents: make(map[string][]*node)}, *p.Store
	p.graphs[p.scope(namespace)], short.SkipManaged = g, true
	return g, p.Live(ctx, p.objectsIn(p.scope(namespace)), 0, func(v *past.Version) error {
		e := short.Peek(v)
		if e.Err != nil && (holdsData(e.Resource) || e.Resource.Kind == "") {
			g.unreadable = e.FullTitle()
		}
		fields := e.Object.Fields
		g.exists[uidOf(fields)] = true
		for _, ref := range ownersOf(fields) {
			owner := nested.String(ref, "uid")
			g.dependents[owner] = append(g.dependents[owner], &node{
				uid: uidOf(fields), title: e.FullTitle(), created: v.Created,
				data: holdsData(e.Resource), precious: loss(e.Resource, fields) != "", disposable: objects.Disposable(e.Object),
			})
		}
		return nil
	})
}

// dependent returns a matching object that the garbage collector may delete with an owner, or nil.
func (g *graph) dependent(owner string, matches func(*node) bool) *node {
	seen := make(map[string]bool) // references can form a cycle
	for queue := slices.Clone(g.dependents[owner]); len(queue) > 0; queue = queue[1:] {
		n := queue[0]
		if matches(n) {
			return n
		}
		if !seen[n.uid] {
			seen[n.uid], queue = true, append(queue, g.dependents[n.uid]...)
		}
	}
	return nil
}
