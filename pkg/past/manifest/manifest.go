// Package manifest turns stored objects into manifests that an API server accepts.
//
// Invariant: only objects that controllers recreate, and finished or short-lived ones, are
// left out. Manifests keep every field that a person or a program has set. They lack what
// the API server chose: identities, times, status, and addresses and ports that nobody asked
// for.
package manifest

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/keelson-io/keelson/internal/nested"
	"github.com/keelson-io/keelson/pkg/object"
)

// Why an object is left out.
const (
	Controlled = "recreated by controllers"
	Momentary  = "short-lived"
	Ended      = "finished"
)

// Owner is an object that another one belongs to.
type Owner struct{ APIVersion, Kind, Name, UID string }

// Maker creates manifests. It must see services before their endpoints, as Compare ensures.
type Maker struct {
	// Retained reports whether a persistent volume still has its data when its claim
	// is deleted.
	Retained func(volume string) bool

	// Lives reports whether an owner with this UID still exists. The garbage collector would
	// delete an object whose owner does not.
	Lives func(Owner) bool

	selecting map[string]bool // services whose endpoints are made by a controller
}

// Make returns the manifest of an object, or why it is left out. o stays as it is.
func (m *Maker) Make(o object.Object) (made object.Object, left string) {
	if left := m.skipReason(o); left != "" {
		return object.Object{}, left
	}
	fields, _ := clone(o.Fields).(map[string]any)
	metadata := nested.Map(fields, "metadata")
	m.cleanMetadata(metadata)
	delete(fields, "status")
	spec := nested.Map(fields, "spec")
	switch o.Kind() {
	case "Namespace":
		delete(fields, "spec") // has only a finalizer, which each namespace gets
	case "Service":
		cleanService(o, spec)
	case "Pod":
		cleanPod(spec)
	case "Job":
		cleanJob(spec, metadata)
	case "PersistentVolumeClaim":
		m.cleanClaim(spec, metadata)
	case "PersistentVolume":
		remove(nested.Map(spec, "claimRef"), "uid", "resourceVersion")
	case "Secret":
		if fields["type"] == "kubernetes.io/service-account-token" { // of an account that gets another identity
			delete(fields, "data")
			remove(nested.Map(metadata, "annotations"), "kubernetes.io/service-account.uid")
		}
	}
	for _, name := range []string{"annotations", "labels"} {
		if len(nested.Map(metadata, name)) == 0 {
			delete(metadata, name)
		}
	}
	return object.Object{Fields: fields}, ""
}

// skipReason returns why an object is left out, or "".
func (m *Maker) skipReason(o object.Object) string {
	metadata, spec := nested.Map(o.Fields, "metadata"), nested.Map(o.Fields, "spec")
	labels, annotations := nested.Map(metadata, "labels"), nested.Map(metadata, "annotations")
	switch o.Kind() {
	case "Service":
		if len(nested.Map(spec, "selector")) > 0 {
			if m.selecting == nil {
				m.selecting = make(map[string]bool)
			}
			m.selecting[o.Namespace()+"/"+o.Name()] = true
		}
	case "Event", "Lease":
		return Momentary
	case "ConfigMap":
		if o.Name() == "kube-root-ca.crt" {
			return Controlled
		}
	case "ServiceAccount":
		if o.Name() == "default" && !Customized(o) {
			return Controlled
		}
	case "Endpoints":
		if m.selecting[o.Namespace()+"/"+o.Name()] || labels["endpoints.kubernetes.io/managed-by"] == "endpoint-controller" {
			return Controlled
		}
	case "EndpointSlice":
		if by, _ := labels["endpointslice.kubernetes.io/managed-by"].(string); strings.HasSuffix(by, ".k8s.io") {
			return Controlled
		}
	case "Pod":
		if annotations["kubernetes.io/config.mirror"] != nil {
			return Controlled
		}
	}
	if controlled(o) {
		return Controlled
	}
	if finished(o) {
		return Ended
	}
	return ""
}

// Customized reports whether a ServiceAccount differs from a new one. Every new namespace
// already has the account "default", which must be updated rather than created.
func Customized(o object.Object) bool {
	metadata := nested.Map(o.Fields, "metadata")
	return len(nested.Map(metadata, "annotations")) > 0 || len(nested.Map(metadata, "labels")) > 0 ||
		o.Fields["imagePullSecrets"] != nil || o.Fields["automountServiceAccountToken"] != nil
}

// controlled reports whether a controller recreates the object once its owner exists.
// Built-in controllers do, but claims would lose their data. Other controllers are trusted
// only with workloads, because their objects may hold irreplaceable data such as passwords.
func controlled(o object.Object) bool {
	for _, owner := range nested.List(o.Fields, "metadata", "ownerReferences") {
		if !nested.Get[bool](owner, "controller") || o.Kind() == "PersistentVolumeClaim" {
			continue
		}
		group, _, grouped := strings.Cut(nested.String(owner, "apiVersion"), "/")
		if !grouped {
			group = ""
		}
		r, known := object.FindResource(nested.String(owner, "kind"))
		if known && r.Group == group || slices.Contains([]string{"Pod", "ReplicaSet", "Job", "ControllerRevision"}, o.Kind()) {
			return true
		}
	}
	return false
}

// finished reports whether the object is a completed Job or Pod, which would run again.
func finished(o object.Object) bool {
	status := nested.Map(o.Fields, "status")
	switch o.Kind() {
	case "Pod":
		return status["phase"] == "Succeeded" || status["phase"] == "Failed"
	case "Job":
		return slices.ContainsFunc(nested.List(status, "conditions"), func(item any) bool {
			c, _ := item.(map[string]any)
			return c["status"] == "True" && (c["type"] == "Complete" || c["type"] == "Failed")
		})
	}
	return false
}

// cleanMetadata removes what the API server sets, and what controllers note for themselves.
func (m *Maker) cleanMetadata(metadata map[string]any) {
	remove(metadata, "uid", "resourceVersion", "generation", "creationTimestamp", "selfLink", "managedFields",
		"deletionTimestamp", "deletionGracePeriodSeconds")
	remove(nested.Map(metadata, "annotations"), "deployment.kubernetes.io/revision", "deprecated.daemonset.template.generation")
	filter(metadata, "finalizers", func(item any) bool { // these are how it was deleted
		return item != "foregroundDeletion" && item != "orphan"
	})
	filter(metadata, "ownerReferences", func(item any) bool {
		text := func(name string) string { return nested.String(item, name) }
		return m.Lives != nil && m.Lives(Owner{text("apiVersion"), text("kind"), text("name"), text("uid")})
	})
}

// cleanService keeps the addresses and ports that were requested explicitly, because others
// refer to them. Those that the API server allocated may be in use by now.
func cleanService(o object.Object, spec map[string]any) {
	if spec["clusterIP"] != "None" && !isManaged(o, "f:spec", "f:clusterIP") && !isManaged(o, "f:spec", "f:clusterIPs") {
		remove(spec, "clusterIP", "clusterIPs")
	}
	for _, name := range []string{"ipFamilies", "ipFamilyPolicy", "healthCheckNodePort"} {
		if !isManaged(o, "f:spec", "f:"+name) {
			delete(spec, name)
		}
	}
	for _, item := range nested.List(spec, "ports") {
		if port, ok := item.(map[string]any); ok && !isManaged(o, "f:spec", "f:ports", portKey(port), "f:nodePort") {
			remove(port, "nodePort")
		}
	}
}

// portKey returns the key of a service port in managedFields.
func portKey(port map[string]any) string {
	protocol, _ := port["protocol"].(string)
	number, _ := port["port"].(int64)
	return `k:{"port":` + strconv.FormatInt(number, 10) + `,"protocol":"` + protocol + `"}`
}

// isManaged reports whether a client set a field, rather than the API server.
func isManaged(o object.Object, path ...string) bool {
	return slices.ContainsFunc(nested.List(o.Fields, "metadata", "managedFields"), func(entry any) bool {
		return nested.Map(nested.Map(entry, "fieldsV1"), path...) != nil
	})
}

// cleanPod removes the node assignment and the token volume, which are generated again.
func cleanPod(spec map[string]any) {
	remove(spec, "nodeName", "ephemeralContainers")
	keep := func(item any) bool { return !strings.HasPrefix(nested.String(item, "name"), "kube-api-access-") }
	filter(spec, "volumes", keep)
	for _, container := range slices.Concat(nested.List(spec, "containers"), nested.List(spec, "initContainers")) {
		filter(nested.Map(container), "volumeMounts", keep)
	}
}

// cleanJob removes what ties a Job to the pods of its old identity.
func cleanJob(spec, metadata map[string]any) {
	if spec["manualSelector"] == true {
		return
	}
	delete(spec, "selector")
	own := []string{"controller-uid", "job-name", "batch.kubernetes.io/controller-uid", "batch.kubernetes.io/job-name"}
	remove(nested.Map(metadata, "labels"), own...)
	remove(nested.Map(spec, "template", "metadata", "labels"), own...)
}

// cleanClaim unbinds a claim, unless its volume has retained the data.
func (m *Maker) cleanClaim(spec, metadata map[string]any) {
	remove(nested.Map(metadata, "annotations"), "pv.kubernetes.io/bind-completed", "pv.kubernetes.io/bound-by-controller",
		"volume.kubernetes.io/selected-node", "volume.kubernetes.io/storage-provisioner", "volume.beta.kubernetes.io/storage-provisioner")
	if volume, _ := spec["volumeName"].(string); volume != "" && (m.Retained == nil || !m.Retained(volume)) {
		delete(spec, "volumeName")
	}
}

func remove(fields map[string]any, names ...string) {
	for _, name := range names {
		delete(fields, name)
	}
}

// filter keeps the matching items of a list, and removes the list if none remain.
func filter(fields map[string]any, name string, keep func(item any) bool) {
	items, ok := fields[name].([]any)
	if !ok {
		return
	}
	items = slices.DeleteFunc(items, func(item any) bool { return !keep(item) })
	if fields[name] = items; len(items) == 0 {
		delete(fields, name)
	}
}

// clone copies maps and lists.
func clone(value any) any {
	switch value := value.(type) {
	case map[string]any:
		value = maps.Clone(value)
		for name := range value {
			value[name] = clone(value[name])
		}
		return value
	case []any:
		value = slices.Clone(value)
		for i := range value {
			value[i] = clone(value[i])
		}
		return value
	}
	return value
}
