package manifest

import (
	"cmp"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/kube/object"
)

// applyOrder lists built-in resources, each after what it needs. All others, including custom
// ones, take the place of the empty name. Resources that may refuse other objects come last.
var applyOrder = []string{
	"namespaces",
	"serviceaccounts", "clusterroles", "clusterrolebindings", "roles", "rolebindings",
	"networkpolicies",
	"secrets", "configmaps",
	"priorityclasses", "runtimeclasses", "storageclasses", "volumeattributesclasses", "persistentvolumes", "persistentvolumeclaims",
	"customresourcedefinitions", // after Secrets and claims: controllers create its resources as soon as it is served
	"limitranges",               // after the claims, which may be older and exceed them
	"resourceclaimtemplates", "resourceclaims",
	"services", "endpoints", "endpointslices",
	"poddisruptionbudgets", "controllerrevisions", "replicasets", // their owners adopt them, and continue their numbering
	"daemonsets", "statefulsets", "deployments", "replicationcontrollers", "cronjobs", "jobs", "pods",
	"horizontalpodautoscalers", "ingresses", "",
	"resourcequotas", // what they count is refused until a controller has counted
	"validatingadmissionpolicies", "validatingadmissionpolicybindings", "mutatingadmissionpolicies", "mutatingadmissionpolicybindings",
	"validatingwebhookconfigurations", "mutatingwebhookconfigurations", "apiservices",
}

// rank is even for the entries of applyOrder, so that there is room between them.
func rank(r object.Resource) int {
	if i := slices.Index(applyOrder, r.Name); i >= 0 && builtin(r.Group, func(known object.Resource) bool { return known.Name == r.Name }) {
		return 2 * i
	}
	if strings.HasSuffix(r.Name, "networkpolicies") { // those of Cilium, Calico and others must precede the pods as well
		return 2*slices.Index(applyOrder, "customresourcedefinitions") + 1
	}
	return 2 * slices.Index(applyOrder, "")
}

// Compare orders resources so that objects can be applied one after the other.
func Compare(a, b object.Resource) int { return cmp.Compare(rank(a), rank(b)) }
