package decide

import (
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/kube/change"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
)

// lossOf says how deleting an object can destroy data, apart from its dependents; "" if it cannot.
func lossOf(o *Object, fields map[string]any) string {
	switch finalizers := model.Finalizers(fields); {
	case o.holdsData():
		return "it may hold data"
	case o.Is("Node"):
		return "its pods would be deleted"
	case o.Is("StatefulSet") && model.DeletesClaims(fields, "whenDeleted"):
		return "its retention policy deletes its claims"
	case o.custom() && len(finalizers) > 0:
		return "its finalizer " + nested.String(finalizers[0]) + " may destroy what it manages"
	case nested.String(fields, "metadata", "annotations", "helm.sh/resource-policy") == "keep":
		return "its chart asks to keep it"
	}
	return ""
}

// Loss says why a step must not delete the current object after all; "" if it may.
func (it *item) Loss(current map[string]any) string {
	if it.request.includes(Data) {
		return ""
	}
	return lossOf(&it.Object, current)
}

// lossByDeletion is lossOf with the object's dependents, which may also be older objects that it has adopted.
func (d *decider) lossByDeletion(it *item) string {
	if why := lossOf(&it.Object, it.Now.Fields); why != "" {
		return why
	}
	if n := d.Graph.dependent(it.Now.Fields, func(n *node) bool { return n.precious || n.created <= d.Revision }); n != nil {
		return "it owns " + n.Title
	}
	if d.Graph.unreadable != "" {
		return "it may own " + d.Graph.unreadable + ", which cannot be read"
	}
	return ""
}

// hasData reports whether an object holds data, or owns one that does.
func (d *decider) hasData(it *item) bool {
	owned := d.Graph.dependent(it.Now.Fields, func(n *node) bool { return n.holdsData() && !n.turnover })
	return !it.Is("Node") && (lossOf(&it.Object, it.Now.Fields) != "" || owned != nil)
}

// gainedClaim returns a new object with data that the controller of a reverted custom resource could delete, or nil.
func (d *decider) gainedClaim(it *item) *node {
	if !it.custom() || d.includes(Data) {
		return nil
	}
	return d.Graph.dependent(it.Now.Fields, func(n *node) bool { return n.holdsData() && !n.turnover && n.created > d.Revision })
}

// keepDependencies spares what the objects that stay for their data still need, such as a database's password.
func (d *decider) keepDependencies() {
	d.plan.Steps = slices.DeleteFunc(d.plan.Steps, func(s *Step) bool {
		i := slices.IndexFunc(d.kept, func(kept *item) bool {
			return s.Action == Delete && (kept.mayNeed(&s.Object) || d.mayUnlock(s.item, kept))
		})
		if i >= 0 {
			s.step = nil
			d.leave(Data, s.item, "not deleted: "+d.kept[i].Title+" stays, and may need it")
		}
		return i >= 0
	})
}

// mayUnlock reports whether a workload uses a Secret together with an object that stays, such as a claim.
func (d *decider) mayUnlock(secret, kept *item) bool {
	return secret.Is("Secret") && slices.ContainsFunc(d.items, func(user *item) bool {
		if user.Namespace != kept.Namespace || !user.IsWorkload() || !user.mayNeed(&secret.Object) {
			return false
		}
		fromTemplate := user.Is("StatefulSet") && strings.Contains(kept.Name, "-"+user.Name+"-")
		return fromTemplate || strings.Contains(ValueText(user.Now.Fields["spec"]), `"claimName":`+ValueText(kept.Name))
	})
}

func (it *item) mayNeed(other *Object) bool {
	spec := it.Now.Fields["spec"]
	if it.Namespace != other.Namespace && it.Namespace != "" && other.Namespace != "" || spec == nil {
		return false
	}
	switch other.Resource.Kind {
	case "NetworkPolicy":
		return it.Namespace != "" && !it.holdsData()
	case "Secret", "ConfigMap", "ServiceAccount", "Service", "StorageClass", "PriorityClass":
		return !it.Is("CustomResourceDefinition") && strings.Contains(ValueText(spec), ":"+ValueText(other.Name))
	}
	return false
}

// protectData keeps the fields whose earlier values could destroy data.
func (r *reversion) protectData(o *Object) {
	keep := func(path ...string) { r.keep(Data, path...) }
	keepPolicy := func(path ...string) {
		if policy := nested.String(r.now, path...); policy == "Retain" || policy == "Orphan" {
			keep(path...)
		}
	}
	if o.custom() {
		keepPolicy("spec", "deletionPolicy")
	}
	switch o.Resource.Kind {
	case "PersistentVolume":
		keep("spec", "claimRef")
		keep("spec", "capacity")
		keepPolicy("spec", model.ReclaimPolicyField)
	case "PersistentVolumeClaim":
		keep("spec", "resources")
	case "StatefulSet":
		keep("spec", "volumeClaimTemplates")
		keepPolicy("spec", model.RetentionPolicyField, "whenDeleted")
		keepPolicy("spec", model.RetentionPolicyField, "whenScaled")
		if !model.DeletesClaims(r.target, "whenScaled") {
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
			r.target = r.now // its labels and annotations describe the schema
			r.kept = append(r.kept, kept{Data, "all its changes, because its resources could lose fields"})
		}
	}
}
