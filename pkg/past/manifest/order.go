package manifest

import (
	"cmp"
	"slices"

	"github.com/keelson-io/keelson/pkg/object"
)

// applyOrder is that in which resources are made: each after what it needs. All others, custom
// ones among them, come where the empty name is; what may refuse others is the last.
var applyOrder = []string{
	"namespaces", "customresourcedefinitions",
	"serviceaccounts", "clusterroles", "clusterrolebindings", "roles", "rolebindings",
	"networkpolicies", "limitranges",
	"secrets", "configmaps",
	"priorityclasses", "runtimeclasses", "storageclasses", "persistentvolumes", "persistentvolumeclaims",
	"services", "endpoints", "endpointslices",
	"poddisruptionbudgets", "daemonsets", "statefulsets", "deployments", "replicasets", "replicationcontrollers", "cronjobs", "jobs", "pods",
	"horizontalpodautoscalers", "ingresses", "",
	"resourcequotas", // what they count is refused until a controller has counted
	"validatingadmissionpolicies", "validatingadmissionpolicybindings", "mutatingadmissionpolicies", "mutatingadmissionpolicybindings",
	"validatingwebhookconfigurations", "mutatingwebhookconfigurations", "apiservices",
}

func rank(r object.Resource) int {
	if i := slices.Index(applyOrder, r.Name); i >= 0 {
		return i
	}
	return slices.Index(applyOrder, "")
}

// Compare orders resources so that objects can be applied one after the other.
func Compare(a, b object.Resource) int { return cmp.Compare(rank(a), rank(b)) }
