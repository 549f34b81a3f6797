// Package manifest turns stored objects into manifests that an API server accepts.
//
// Invariant: only objects that a known controller recreates, rollout history, certificate
// requests, and finished or short-lived objects are left out. Manifests keep every field that a
// person or a program has set. They lack what the control plane chose: identities, times,
// status, nodes, and addresses and ports that nobody asked for.
package manifest

import (
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/object"
)

// Why an object is left out.
const (
	Controlled = "recreated by controllers"
	Momentary  = "short-lived"
	Ended      = "finished"
	Superseded = "rollout history"

	// Requested is the one reason that Maker.Include cannot override.
	Requested = "never restored: you would become the requester, and the request could be approved with your permissions"
)

// Owner is an object that another one belongs to.
type Owner struct{ APIVersion, Kind, Name, UID string }

// Maker creates manifests. It must see services before their endpoints, as Compare ensures.
// Each of its functions may be nil.
type Maker struct {
	// Retained reports whether a persistent volume still has its data when its claim
	// is deleted.
	Retained func(volume string) bool

	// Lives reports whether an owner with this UID still exists. The garbage collector would
	// delete an object whose owner does not.
	Lives func(Owner) bool

	// Bound reports whether the claim with this UID still exists, so its volume must stay bound.
	Bound func(namespace, name, uid string) bool

	// Exists reports whether the object exists now, so that its manifest is for kubectl replace.
	Exists func(o object.Object) bool

	// Holds reports whether the owner with this UID is being restored and is Held.
	Holds func(uid string) bool

	// Pod returns the pod with this UID; without Fields if it is unknown.
	Pod func(uid string) object.Object

	// Include reports whether objects are wanted although they have a reason to be left out.
	Include func(reason string) bool

	// Definition returns the CustomResourceDefinition of a custom resource; without Fields if
	// it is unknown.
	Definition func(custom object.Object) object.Object

	// Warn is told why the manifest that is being made may be refused, or differ in effect.
	Warn func(text string)

	// Reallocates suppresses the warnings about a service's allocated addresses and ports, because the caller requests them again.
	Reallocates bool

	selecting map[string]bool // for each service seen, whether a controller makes its endpoints
}

// Make returns the manifest of an object, or why it is left out. o stays as it is.
func (m *Maker) Make(o object.Object) (made object.Object, left string) {
	if left := m.skipReason(o); left == Requested || left != "" && (m.Include == nil || !m.Include(left)) {
		return object.Object{}, left
	}
	fields := nested.Clone(o.Fields)
	metadata := nested.Map(fields, "metadata")
	m.cleanMetadata(metadata)
	if kind := BuiltinKind(o); kind == "" {
		m.cleanCustom(o, fields)
		m.warnSnapshot(o)
	} else {
		m.cleanBuiltin(o, kind, fields)
	}
	m.warnInvalidText(fields)
	for _, name := range []string{"annotations", "labels"} {
		if len(nested.Map(metadata, name)) == 0 {
			delete(metadata, name)
		}
	}
	return object.Object{Fields: fields}, ""
}

// SkipReason returns why a Maker without settings leaves an object out, or "".
func SkipReason(o object.Object) string { return new(Maker).skipReason(o) }

// liveSources lists the kinds of CSI snapshots, and the source that makes the driver take a new one.
var liveSources = map[string]string{
	"snapshot.storage.k8s.io/VolumeSnapshot":                  "persistentVolumeClaimName",
	"snapshot.storage.k8s.io/VolumeSnapshotContent":           "volumeHandle",
	"groupsnapshot.storage.k8s.io/VolumeGroupSnapshot":        "selector",
	"groupsnapshot.storage.k8s.io/VolumeGroupSnapshotContent": "volumeHandles",
}

func (m *Maker) warnSnapshot(o object.Object) {
	source, known := liveSources[groupOf(o.APIVersion())+"/"+o.Kind()]
	if known && nested.Map(o.Fields, "spec", "source")[source] != nil {
		m.warn("requests a NEW snapshot under the old name, and may not hold the old data even if its status says ready; " +
			"see docs/undelete.md#volume-snapshots")
	}
}

func (m *Maker) cleanBuiltin(o object.Object, kind string, fields map[string]any) {
	delete(fields, "status")
	m.upgrade(fields)
	metadata, spec := nested.Map(fields, "metadata"), nested.Map(fields, "spec")
	m.warnHeld(o, kind)
	switch kind {
	case "Deployment": // its controller copies the revision from the ReplicaSets, which keep theirs
		remove(nested.Map(metadata, "annotations"), "deployment.kubernetes.io/revision")
	case "DaemonSet":
		if !Held(o) { // otherwise its old pods could pass for updated ones
			remove(nested.Map(metadata, "annotations"), "deprecated.daemonset.template.generation")
		}
	case "Namespace":
		filter(spec, "finalizers", func(item any) bool { return item != "kubernetes" }) // each namespace gets it
		if len(spec) == 0 {
			delete(fields, "spec")
		}
	case "ConfigMap":
		m.keepBytes(fields)
	case "Service":
		m.cleanService(o, spec)
	case "Ingress":
		m.warnLoadBalancer(o)
	case "Pod":
		cleanPod(o, spec)
		if node := nested.String(o.Fields, "spec", "nodeName"); node != "" && spec["nodeName"] == nil && untracked(o) {
			m.warn("is scheduled again; it has no managedFields to show whether its author chose the node %s", node)
		}
		filter(metadata, "finalizers", func(item any) bool { return item != "batch.kubernetes.io/job-tracking" })
	case "Job":
		cleanJob(spec, metadata)
		if n := nested.Get[int64](o.Fields, "status", "succeeded"); n > 0 && !finished(o, kind) {
			m.warn("starts from the beginning, and repeats the work of %d succeeded pods", n)
		}
	case "Node":
		if cidr := nested.String(spec, "podCIDR"); cidr != "" {
			m.warn("keeps the pod CIDR %s, which Kubernetes may have given to another node since", cidr)
		}
	case "VolumeAttachment":
		m.warn("attaches its volume to the node %s again, even if no pod there uses it", nested.String(spec, "nodeName"))
	case "PersistentVolumeClaim":
		m.cleanClaim(spec, metadata)
	case "PersistentVolume":
		ref := nested.Map(spec, "claimRef")
		if uid := nested.String(ref, "uid"); uid != "" && (m.Bound == nil || !m.Bound(nested.String(ref, "namespace"), nested.String(ref, "name"), uid)) {
			delete(ref, "uid")
		}
		delete(ref, "resourceVersion")
	case "Secret":
		if fields["type"] == "kubernetes.io/service-account-token" { // of an account that may get another identity
			// These tokens have no time or nonce, so the same account, name and RSA key give the same token. ECDSA signatures are random.
			m.warn("is issued a token again: with the same ServiceAccount UID and the same RSA signing key it is the old one, " +
				"so a revoked token becomes valid again; otherwise its clients need the new token")
			if remove(nested.Map(fields, "data"), "token", "ca.crt", "namespace"); len(nested.Map(fields, "data")) == 0 {
				delete(fields, "data")
			}
			remove(nested.Map(metadata, "annotations"), "kubernetes.io/service-account.uid")
			if fields["immutable"] == true {
				delete(fields, "immutable")
				m.warn("is restored as mutable, or Kubernetes could not fill in its token; make it immutable again when it has one")
			}
		}
	}
}

// Customized reports whether a ServiceAccount differs from a new one. Every new namespace
// already has the account "default", which must be updated rather than created.
func Customized(o object.Object) bool {
	metadata := nested.Map(o.Fields, "metadata")
	return len(nested.Map(metadata, "annotations")) > 0 || len(nested.Map(metadata, "labels")) > 0 ||
		o.Fields["imagePullSecrets"] != nil || o.Fields["automountServiceAccountToken"] != nil ||
		slices.ContainsFunc(nested.List(o.Fields, "secrets"), func(secret any) bool {
			return !strings.HasPrefix(nested.String(secret, "name"), o.Name()+"-token-") // Kubernetes added these before 1.24
		})
}

// cleanMetadata removes what the API server sets.
func (m *Maker) cleanMetadata(metadata map[string]any) {
	if metadata["deletionTimestamp"] != nil { // a deletion adds these; before that, they are the author's deletion policy
		filter(metadata, "finalizers", func(item any) bool { return item != "foregroundDeletion" && item != "orphan" })
	}
	remove(metadata, "uid", "resourceVersion", "generation", "creationTimestamp", "selfLink", model.ManagersField,
		"deletionTimestamp", "deletionGracePeriodSeconds")
	filter(metadata, model.OwnersField, func(item any) bool {
		text := func(name string) string { return nested.String(item, name) }
		return m.Lives != nil && m.Lives(Owner{text("apiVersion"), text("kind"), text("name"), text("uid")})
	})
}

// cleanService keeps the addresses and ports that were requested explicitly, because others
// refer to them. Those that the API server allocated may be in use by now.
func (m *Maker) cleanService(o object.Object, spec map[string]any) {
	applied := appliedSpec(o)
	authored := func(name string) bool {
		value := applied[name]
		return isManaged(o, "f:spec", "f:"+name) || value != nil && value != "" && value != 0.0
	}
	var lost []string
	release := func(fields map[string]any, name string) {
		if value := fields[name]; value != nil {
			lost = append(lost, fmt.Sprint(name, " ", value))
		}
		delete(fields, name)
	}
	if spec["clusterIP"] != "None" && !authored("clusterIP") && !authored("clusterIPs") {
		release(spec, "clusterIP")
		delete(spec, "clusterIPs")
	}
	if !authored("ipFamilies") && !untracked(o) { // ipFamilyPolicy stays: its default suits every cluster
		delete(spec, "ipFamilies")
	}
	if !authored("healthCheckNodePort") {
		release(spec, "healthCheckNodePort")
	}
	replaces := m.Exists != nil && m.Exists(o) // kubectl replace would keep the current node ports
	chosen := make(map[int64]bool)             // TCP and UDP can share a node port that only one of them requests
	for _, port := range nested.List(spec, "ports") {
		number := nested.Get[int64](port, "nodePort")
		chosen[number] = chosen[number] || isManaged(o, "f:spec", "f:ports", portKey(nested.Map(port)), "f:nodePort")
	}
	for _, item := range nested.List(spec, "ports") {
		port := nested.Map(item)
		pinned := slices.ContainsFunc(nested.List(applied, "ports"), func(p any) bool {
			return nested.Get[float64](p, "nodePort") == float64(nested.Get[int64](port, "nodePort"))
		})
		switch number := nested.Get[int64](port, "nodePort"); {
		case pinned || chosen[number] || replaces:
		case number != 0 && spec["allocateLoadBalancerNodePorts"] == false && !m.Reallocates:
			delete(port, "nodePort")
			m.warn("had nodePort %d, and gets no new one, because allocateLoadBalancerNodePorts is false", number)
		default:
			release(port, "nodePort")
		}
	}
	if len(lost) > 0 && !m.Reallocates {
		m.warn("had %s; creating it allocates new values, and replacing it keeps the current ones", strings.Join(lost, ", "))
	}
	m.warnLoadBalancer(o)
}

// warnLoadBalancer names the addresses that a provider chose, since DNS records may point to them.
func (m *Maker) warnLoadBalancer(o object.Object) {
	if m.Exists != nil && m.Exists(o) { // kubectl replace keeps the address
		return
	}
	var addresses []string
	for _, ingress := range nested.List(o.Fields, "status", "loadBalancer", "ingress") {
		address := cmp.Or(nested.String(ingress, "ip"), nested.String(ingress, "hostname"))
		if address != "" && address != nested.String(o.Fields, "spec", "loadBalancerIP") {
			addresses = append(addresses, address)
		}
	}
	if len(addresses) > 0 {
		m.warn("had the load balancer address %s, and may get another one", strings.Join(addresses, ", "))
	}
}

// appliedSpec returns the spec that kubectl apply last sent. If that pinned a value which the
// object already had, nothing changed, so managedFields does not record it.
func appliedSpec(o object.Object) map[string]any {
	var applied any
	text := nested.String(o.Fields, "metadata", "annotations", "kubectl.kubernetes.io/last-applied-configuration")
	if json.Unmarshal([]byte(text), &applied) != nil {
		return nil
	}
	return nested.Map(applied, "spec")
}

// portKey returns the key of a service port in managedFields.
func portKey(port map[string]any) string {
	protocol, _ := port["protocol"].(string)
	number, _ := port["port"].(int64)
	return `k:{"port":` + strconv.FormatInt(number, 10) + `,"protocol":"` + protocol + `"}`
}

// isManaged reports whether a client set a field, rather than the API server.
func isManaged(o object.Object, path ...string) bool {
	return slices.ContainsFunc(model.Entries(o.Fields), func(entry any) bool {
		return model.FieldSet(entry, path...) != nil
	})
}

// untracked reports whether an object lacks managedFields. Updates never add them to an object
// from before Kubernetes 1.18, or to one whose entries were cleared.
func untracked(o object.Object) bool {
	return len(model.Entries(o.Fields)) == 0
}

// cleanPod removes what the scheduler and admission have added. They add it again, and
// admission refuses values that differ from its own.
func cleanPod(o object.Object, spec map[string]any) {
	remove(spec, "ephemeralContainers", "priority", "preemptionPolicy", "overhead")
	if !isManaged(o, "f:spec", "f:nodeName") && nested.String(appliedSpec(o), "nodeName") == "" { // a scheduler's binding has no manager
		delete(spec, "nodeName")
	}
	terms := nested.List(spec, "topologySpreadConstraints")
	for _, name := range []string{"podAffinity", "podAntiAffinity"} {
		affinity := nested.Map(spec, "affinity", name)
		terms = slices.Concat(terms, nested.List(affinity, "requiredDuringSchedulingIgnoredDuringExecution"))
		for _, weighted := range nested.List(affinity, "preferredDuringSchedulingIgnoredDuringExecution") {
			terms = append(terms, nested.Map(weighted, "podAffinityTerm"))
		}
	}
	for _, term := range terms {
		unmerge(o, term, "matchLabelKeys", "In")
		unmerge(o, term, "mismatchLabelKeys", "NotIn")
	}
	keep := func(item any) bool {
		name := nested.String(item, "name")
		return !strings.HasPrefix(name, "kube-api-access-") || spec["automountServiceAccountToken"] == false ||
			isManaged(o, "f:spec", "f:volumes", `k:{"name":"`+name+`"}`)
	}
	filter(spec, "volumes", keep)
	for _, container := range slices.Concat(nested.List(spec, "containers"), nested.List(spec, "initContainers")) {
		filter(nested.Map(container), "volumeMounts", keep)
	}
}

// unmerge removes the expressions that the API server has appended to a term's selector for a
// list of label keys. It refuses a new pod that has a key in both places.
func unmerge(pod object.Object, term any, list, operator string) {
	selector := nested.Map(term, "labelSelector")
	for _, key := range nested.List(term, list) {
		if nested.Map(pod.Fields, "metadata", "labels")[nested.String(key)] == nil {
			continue // nothing is appended for a label that the pod lacks
		}
		expressions := nested.List(selector, "matchExpressions")
		for i, e := range slices.Backward(expressions) {
			if nested.String(e, "key") == key && nested.String(e, "operator") == operator && len(nested.List(e, "values")) == 1 {
				if selector["matchExpressions"] = slices.Delete(expressions, i, i+1); len(expressions) == 1 {
					delete(selector, "matchExpressions")
				}
				break
			}
		}
	}
}

// cleanJob removes what ties a Job to the pods of its old identity.
func cleanJob(spec, metadata map[string]any) {
	if spec["manualSelector"] == true {
		return
	}
	delete(spec, "selector")
	labels, template := nested.Map(metadata, "labels"), nested.Map(spec, "template", "metadata", "labels")
	if reflect.DeepEqual(labels, template) { // the API server copies them to a Job that has none
		clear(labels)
	}
	remove(labels, "controller-uid", "batch.kubernetes.io/controller-uid")
	remove(template, "controller-uid", "job-name", "batch.kubernetes.io/controller-uid", "batch.kubernetes.io/job-name")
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
