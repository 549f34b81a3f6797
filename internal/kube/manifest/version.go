package manifest

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/object"
)

// successors maps removed API versions, or single kinds of them, to the version that replaced
// them. An object keeps the version of its last write, long after that version is removed.
var successors = map[string]string{
	"extensions/v1beta1 Ingress":                "networking.k8s.io/v1",
	"extensions/v1beta1 NetworkPolicy":          "networking.k8s.io/v1",
	"extensions/v1beta1 Deployment":             "apps/v1",
	"extensions/v1beta1 DaemonSet":              "apps/v1",
	"extensions/v1beta1 ReplicaSet":             "apps/v1",
	"apps/v1beta1":                              "apps/v1",
	"apps/v1beta2":                              "apps/v1",
	"apiregistration.k8s.io/v1beta1":            "apiregistration.k8s.io/v1",
	"autoscaling/v2beta2":                       "autoscaling/v2",
	"batch/v1beta1":                             "batch/v1",
	"coordination.k8s.io/v1beta1 Lease":         "coordination.k8s.io/v1",
	"discovery.k8s.io/v1beta1":                  "discovery.k8s.io/v1",
	"flowcontrol.apiserver.k8s.io/v1beta3":      "flowcontrol.apiserver.k8s.io/v1",
	"networking.k8s.io/v1beta1 Ingress":         "networking.k8s.io/v1",
	"networking.k8s.io/v1beta1 IngressClass":    "networking.k8s.io/v1",
	"node.k8s.io/v1beta1":                       "node.k8s.io/v1",
	"policy/v1beta1 PodDisruptionBudget":        "policy/v1",
	"rbac.authorization.k8s.io/v1beta1":         "rbac.authorization.k8s.io/v1",
	"scheduling.k8s.io/v1beta1 PriorityClass":   "scheduling.k8s.io/v1",
	"storage.k8s.io/v1beta1 CSIDriver":          "storage.k8s.io/v1",
	"storage.k8s.io/v1beta1 CSIStorageCapacity": "storage.k8s.io/v1",
	"storage.k8s.io/v1beta1 StorageClass":       "storage.k8s.io/v1",
}

// upgrade converts a built-in object from a removed version, or warns that it cannot.
func (m *Maker) upgrade(fields map[string]any) {
	version, kind := nested.String(fields, "apiVersion"), nested.String(fields, "kind")
	next := cmp.Or(successors[version+" "+kind], successors[version])
	if next == "" {
		if strings.Contains(version, "beta") || strings.Contains(version, "alpha") {
			m.warn("is stored as %s, which the API server may not serve", version)
		}
		return
	}
	fields["apiVersion"] = next
	spec := nested.Map(fields, "spec")
	switch kind {
	case "Deployment", "DaemonSet":
		remove(spec, "rollbackTo", "templateGeneration")
	case "PodDisruptionBudget": // an empty selector meant no pods, and means all pods in v1
		if len(nested.Map(spec, "selector", "matchLabels"))+len(nested.List(spec, "selector", "matchExpressions")) == 0 {
			delete(spec, "selector")
		}
	case "EndpointSlice":
		for _, item := range nested.List(fields, "endpoints") {
			if zone := nested.String(item, "topology", "topology.kubernetes.io/zone"); zone != "" {
				nested.Map(item)["zone"] = zone
			}
			remove(nested.Map(item), "topology")
		}
	case "Ingress":
		upgradeIngress(spec)
	}
}

func upgradeIngress(spec map[string]any) {
	if backend := nested.Map(spec, "backend"); backend != nil {
		upgradeBackend(backend)
		spec["defaultBackend"] = backend
		delete(spec, "backend")
	}
	for _, rule := range nested.List(spec, "rules") {
		for _, item := range nested.List(rule, "http", "paths") {
			if path := nested.Map(item); path != nil {
				path["pathType"] = cmp.Or(nested.String(path, "pathType"), "ImplementationSpecific")
				upgradeBackend(nested.Map(path, "backend"))
			}
		}
	}
}

func upgradeBackend(backend map[string]any) {
	if name := nested.String(backend, "serviceName"); name != "" {
		field := "number"
		if _, named := backend["servicePort"].(string); named {
			field = "name"
		}
		backend["service"] = map[string]any{"name": name, "port": map[string]any{field: backend["servicePort"]}}
	}
	remove(backend, "serviceName", "servicePort")
}

// cleanCustom gives a custom resource a version that its definition serves. It removes the
// status only if that version has a status subresource: otherwise the status is ordinary data.
func (m *Maker) cleanCustom(o object.Object, fields map[string]any) {
	if m.Definition == nil {
		return
	}
	spec := nested.Map(m.Definition(o).Fields, "spec")
	group, stored, _ := strings.Cut(o.APIVersion(), "/")
	var same, other map[string]any
	for _, item := range nested.List(spec, "versions") {
		switch version := nested.Map(item); {
		case version["served"] != true:
		case version["name"] == stored:
			same = version
		case other == nil || version["storage"] == true:
			other = version
		}
	}
	switch {
	case same != nil || len(nested.List(spec, "versions")) == 0:
	case other != nil && nested.String(spec, "conversion", "strategy") != "Webhook": // the API server converts the same way
		same, fields["apiVersion"] = other, group+"/"+nested.String(other, "name")
	default:
		m.warn("is stored as %s, which its definition does not serve; keelson cannot convert it", o.APIVersion())
	}
	if nested.Map(same, "subresources")["status"] != nil {
		delete(fields, "status")
	}
}

func (m *Maker) warn(format string, args ...any) {
	if m.Warn != nil {
		m.Warn(fmt.Sprintf(format, args...))
	}
}
