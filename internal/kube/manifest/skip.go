package manifest

import (
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/kube/gitops"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/object"
)

// BuiltinKind returns the kind of an object, or "" if it is a custom resource, whose kind may
// equal a built-in one.
func BuiltinKind(o object.Object) string {
	if builtin(groupOf(o.APIVersion()), func(r object.Resource) bool { return r.Kind == o.Kind() }) {
		return o.Kind()
	}
	return ""
}

// builtin reports whether a group has a matching built-in resource. The group of a custom
// resource always contains a dot.
func builtin(group string, match func(object.Resource) bool) bool {
	return !strings.Contains(group, ".") || group == "events.k8s.io" ||
		slices.ContainsFunc(object.Resources(), func(r object.Resource) bool { return r.Group == group && match(r) })
}

func groupOf(apiVersion string) string {
	if group, _, grouped := strings.Cut(apiVersion, "/"); grouped {
		return group
	}
	return ""
}

// requests lists the built-in kinds that are approved according to who created them. A copy also lacks
// the status that records a denial.
var requests = []string{"certificates.k8s.io/CertificateSigningRequest", "certificates.k8s.io/PodCertificateRequest"}

// skipReason returns why an object is left out, or "".
func (m *Maker) skipReason(o object.Object) string {
	kind, id := BuiltinKind(o), o.Namespace()+"/"+o.Name()
	if kind == "Service" {
		if m.selecting == nil {
			m.selecting = make(map[string]bool)
		}
		m.selecting[id] = len(nested.Map(o.Fields, "spec", "selector")) > 0 && nested.String(o.Fields, "spec", "type") != "ExternalName"
	}
	label := model.Builtin(kind).ManagedBy
	if _, seen := m.selecting[id]; seen && kind == "Endpoints" || kind == "EndpointSlice" && m.abandoned(o) {
		label = nil // the controller's label outlives the service's selector
	}
	switch groupKind := groupOf(o.APIVersion()) + "/" + o.Kind(); {
	case slices.Contains(requests, groupKind), gitops.IsRequest(groupKind):
		return Requested
	case model.Builtin(kind).Momentary:
		return Momentary
	case finished(o, kind):
		return Ended
	case m.controlled(o, kind):
		if kind == "ControllerRevision" || kind == "ReplicaSet" && nested.Map(o.Fields, "spec")["replicas"] == int64(0) {
			return Superseded
		}
		return Controlled
	case kind == "ConfigMap" && o.Name() == "kube-root-ca.crt",
		kind == "ServiceAccount" && o.Name() == "default" && !Customized(o),
		kind == "Secret" && gitops.IsTemporary(o.Fields),
		kind == "Endpoints" && m.selecting[id],
		kind == "Pod" && nested.String(o.Fields, "metadata", "annotations", "kubernetes.io/config.mirror") != "",
		label != nil && slices.Contains(label[1:], nested.String(o.Fields, "metadata", "labels", label[0])):
		return Controlled
	}
	return ""
}

// abandoned reports whether no controller maintains an EndpointSlice, whatever its labels say:
// its service has no selector, or it is a copy, which lacks the owner that controllers set.
func (m *Maker) abandoned(slice object.Object) bool {
	service := nested.String(slice.Fields, "metadata", "labels", "kubernetes.io/service-name")
	selects, seen := m.selecting[slice.Namespace()+"/"+service]
	owners := model.Owners(slice.Fields)
	return !selects && (len(owners) == 0 || seen && nested.String(owners[0], "kind") == "Service")
}

// controlled reports whether the controller of the object's owner recreates it.
func (m *Maker) controlled(o object.Object, kind string) bool {
	annotations := nested.Map(o.Fields, "metadata", "annotations")
	for _, owner := range model.Owners(o.Fields) {
		ownerKind := groupOf(nested.String(owner, "apiVersion")) + "/" + nested.String(owner, "kind")
		if !nested.Get[bool](owner, "controller") || !slices.Contains(model.Builtin(kind).RecreatedBy, ownerKind) {
			continue
		}
		if m.Holds != nil && m.Holds(nested.String(owner, "uid")) {
			return false
		}
		switch kind {
		case "PersistentVolumeClaim":
			return m.ephemeral(o.Name(), owner)
		case "ResourceClaim":
			return annotations["resource.kubernetes.io/pod-claim-name"] != nil || annotations["resource.kubernetes.io/extended-resource-claim"] == "true"
		case "Job":
			return annotations["cronjob.kubernetes.io/instantiate"] != "manual"
		}
		return true
	}
	return false
}

// ephemeral reports whether a claim belongs to an ephemeral volume of its owner. Such a claim is
// named after the pod and the volume, but programs also name ordinary claims after their pods.
func (m *Maker) ephemeral(claim string, owner any) bool {
	name, prefixed := strings.CutPrefix(claim, nested.String(owner, "name")+"-")
	if !prefixed || m.Pod == nil {
		return prefixed
	}
	pod := m.Pod(nested.String(owner, "uid")).Fields
	return pod == nil || slices.ContainsFunc(nested.List(pod, "spec", "volumes"), func(volume any) bool {
		return nested.String(volume, "name") == name && nested.Map(volume, "ephemeral") != nil
	})
}

// finished reports whether the object is a completed Job or Pod, which would run again.
func finished(o object.Object, kind string) bool {
	status := nested.Map(o.Fields, "status")
	switch kind {
	case "Pod":
		return status["phase"] == "Succeeded" || status["phase"] == "Failed"
	case "Job":
		return slices.ContainsFunc(nested.List(status, "conditions"), func(item any) bool {
			c := nested.Map(item)
			// The last two are final as well, although pods are still stopping.
			return c["status"] == "True" && slices.Contains([]string{"Complete", "Failed", "SuccessCriteriaMet", "FailureTarget"}, nested.String(c, "type"))
		})
	}
	return false
}
