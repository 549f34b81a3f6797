package undelete

import (
	"cmp"
	"errors"
	"reflect"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/kube/manifest"
	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/object"
	"github.com/keelson-io/keelson/internal/kube/query"
)

// Suggest returns the request, without its target, that restores one of a key's versions. It returns nil if the
// version is current, or if New or kubectl replace would refuse it. Unlike New, it reads nothing from the store.
func Suggest(store *query.Store, versions []*query.Entry, shown int) *Request {
	e, last, content := versions[shown], len(versions)-1, shown
	if e.Deleted {
		content--
	}
	if e.Resource.Name == "" || content < 0 || content == last && store.InUse {
		return nil
	}
	terminates := func(e *query.Entry) bool { return deleting(store.Peek(&e.Version).Object) }
	deletes := func(e *query.Entry) bool { return e.Deleted || terminates(e) }
	before := func(i int) int64 { return cmp.Or(versions[i].Unseen, versions[i].Revision-1) }
	emptied := hasContents(e.Resource) && deletes(e)
	r := &Request{Apply: versions[last].Deleted || !store.InUse || emptied}
	r.NoContents = hasContents(e.Resource) && !r.Apply // kubectl replace would overwrite everything in it
	switch {
	case !restorable(store, versions[content:], !r.Apply):
		return nil
	case shown == last:
	case emptied && e.Deleted && store.InUse && !slices.ContainsFunc(versions[shown+1:], deletes):
	// New selects the last deletion, and a revision would omit the cluster-scoped dependents.
	case emptied: // its last versions are from a time when the contents were already gone
		for shown > 0 && terminates(versions[shown-1]) {
			shown--
		}
		if shown > 0 {
			r.Revision = before(shown)
		}
	default:
		_, compacted := store.Revisions()
		r.Revision = readableAt(versions[content].Revision, versions[content].Unseen, before(content+1), compacted)
	}
	return r
}

// restorable reports whether New accepts the first of an object's versions, given the later
// ones. With replace, kubectl replace must accept it as well.
func restorable(store *query.Store, versions []*query.Entry, replace bool) bool {
	then, now := store.Peek(&versions[0].Version), store.Peek(&versions[len(versions)-1].Version)
	if then.Object.Fields == nil || damaged(store, then) {
		return false
	}
	_, left := new(manifest.Maker).Make(then.Object)
	rebinds := func(later *query.Entry) bool {
		return factsOf(store, store.Peek(&later.Version)).rebinds(factsOf(store, then))
	}
	switch kind := manifest.BuiltinKind(then.Object); {
	case left != "", kind == "PersistentVolume" && slices.ContainsFunc(versions, rebinds):
		return false
	case !replace:
		return true
	case kind == "Job", kind == "Pod": // their specs are immutable
		return false
	}
	// Replacing an object that is being deleted can remove its finalizers, which completes the deletion.
	return !deleting(now.Object) && !changesImmutable(then.Object, now.Object) && checkVolumeRollback(then, now, then.Revision) == nil
}

// immutableFields has, by kind, the fields for which people commonly delete an object and create it again.
var immutableFields = map[string]string{
	"PersistentVolumeClaim": "spec.volumeName spec.storageClassName spec.accessModes spec.volumeMode spec.resources",
	"StorageClass":          "provisioner parameters reclaimPolicy volumeBindingMode",
	"Secret":                "type",
	"RoleBinding":           "roleRef",
	"ClusterRoleBinding":    "roleRef",
	"PriorityClass":         "value",
	"Deployment":            "spec.selector",
	"ReplicaSet":            "spec.selector",
	"DaemonSet":             "spec.selector",
	"StatefulSet":           "spec.selector spec.serviceName spec.podManagementPolicy spec.volumeClaimTemplates",
}

// changesImmutable reports whether replacing now with then would change a field that is known to be immutable.
func changesImmutable(then, now object.Object) bool {
	kind := manifest.BuiltinKind(then)
	fields := strings.Fields(immutableFields[kind])
	if (kind == "Secret" || kind == "ConfigMap") && nested.Get[bool](now.Fields, "immutable") {
		fields = append(fields, "immutable", "data", "binaryData")
	}
	return slices.ContainsFunc(fields, func(field string) bool {
		path := strings.Split(field, ".")
		return !reflect.DeepEqual(nested.Get[any](then.Fields, path...), nested.Get[any](now.Fields, path...))
	})
}

// damaged reports whether a version of an object is known to be damaged, and not just encrypted or
// in an unknown format.
func damaged(o *query.Store, e *query.Entry) bool {
	decoded, err := o.DecodeUnmasked(e.Key, e.Value, e.Revision)
	switch {
	case errors.Is(err, object.ErrEncrypted), errors.Is(err, object.ErrUnsupported):
		return errors.Is(err, object.ErrDamagedCiphertext)
	case err != nil:
		return true
	}
	return decoded.CheckTypes() != nil || e.Resource.Kind != "" && (decoded.Kind() != e.Resource.Kind || decoded.Namespace() != e.Namespace) ||
		!query.KeyNames(e.Key, decoded.Namespace(), decoded.Name())
}

// LastIntact returns shown, unless it is the deletion of a damaged key: then the last version
// before the damage. It does not go back for a namespace or CRD, whose old contents would return too.
func LastIntact(o *query.Store, versions []*query.Entry, shown int) int {
	if !versions[shown].Deleted || shown == 0 || hasContents(versions[shown].Resource) || !damaged(o, versions[shown-1]) {
		return shown
	}
	for i := shown - 2; i >= 0 && !versions[i].Deleted && versions[i].Created == versions[shown-1].Created; i-- {
		if !damaged(o, versions[i]) {
			return i
		}
	}
	return shown
}
