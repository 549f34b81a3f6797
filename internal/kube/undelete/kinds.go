package undelete

import (
	"github.com/keelson-io/keelson/internal/kube/change"
	"github.com/keelson-io/keelson/internal/kube/gitops"
	"github.com/keelson-io/keelson/internal/kube/manifest"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/object"
	"github.com/keelson-io/keelson/internal/kube/query"
)

// hasContents reports whether deleting an object of the resource deletes the objects in it.
func hasContents(r object.Resource) bool { return model.Builtin(r.Kind).Container }

func isStorage(r object.Resource) bool {
	return r.Kind == "PersistentVolumeClaim" || r.Kind == "PersistentVolume"
}

// mayAdopt reports whether r is a workload, or a custom resource, whose controller is unknown.
func mayAdopt(r object.Resource) bool {
	return r.Group == "apps" || r.Group == "batch" || r.Kind == "ReplicationController" || r.Kind == ""
}

// disposable reports whether a controller's replacement for e is as good as e.
func disposable(e *query.Entry) bool {
	switch e.Resource.Kind {
	case "ServiceAccount":
		return e.Name == "default" && !manifest.Customized(e.Object)
	case "ConfigMap":
		return e.Name == "kube-root-ca.crt"
	case "Secret":
		return gitops.IsTemporary(e.Object.Fields)
	}
	return model.Builtin(e.Resource.Kind).Disposable || query.Noisy(e.Resource)
}

// createdAtStart reports whether e is the APIService of a built-in API. Undelete still skips these,
// because kube-apiserver deletes them itself when it stops serving a version.
func createdAtStart(e *query.Entry) bool {
	labels := nested.Map(e.Object.Fields, "metadata", "labels")
	return e.Resource.Kind == "APIService" && labels["kube-aggregator.kubernetes.io/automanaged"] == "onstart"
}

func isJob(r object.Resource) bool { return r.Group == "batch" && r.Name == "jobs" }

// completes reports whether a condition of a Job says that it has succeeded.
func completes(condition any) bool {
	c := nested.Map(condition)
	return (c["type"] == "Complete" || c["type"] == "SuccessCriteriaMet") && c["status"] == "True"
}

func deleting(o object.Object) bool { return !change.DeletionBegan(o.Fields).IsZero() }

func ownerOf(ref any) manifest.Owner {
	text := func(name string) string { return nested.String(ref, name) }
	return manifest.Owner{APIVersion: text("apiVersion"), Kind: text("kind"), Name: text("name"), UID: text("uid")}
}
