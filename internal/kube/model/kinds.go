package model

import (
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/kube/nested"
)

// Kind has the facts about one kind of object. The zero value is an ordinary kind, which is also how an unknown one is treated.
type Kind struct {
	// RecreatedBy has the owners, as GROUP/KIND, whose controllers are known to recreate such an object.
	// Any other owned object may hold irreplaceable data, such as a generated password.
	RecreatedBy []string
	// ManagedBy has the label with which Kubernetes marks the objects that it maintains, followed by its values.
	ManagedBy []string

	Momentary  bool // it expires within minutes or hours
	Runtime    bool // it records what runs where, so that an old version is simply wrong
	Disposable bool // a controller's replacement is as good as the original

	HoldsData     bool // its deletion destroys more than the history can restore
	Irreplaceable bool // no controller can make up for its deletion
	Container     bool // its deletion takes the objects in it along

	Workload bool // it keeps a program running
	RunsOnce bool
	Settings bool // programs read their settings from it, as from a custom resource
}

// kinds has the built-in kinds by name, and custom resources as RESOURCE.GROUP.
var kinds = map[string]Kind{
	"Pod": {Disposable: true, Workload: true, RecreatedBy: []string{
		"apps/ReplicaSet", "apps/StatefulSet", "apps/DaemonSet", "batch/Job", "/ReplicationController",
		"extensions/ReplicaSet", "extensions/DaemonSet",
	}},
	"Deployment":            {Workload: true},
	"StatefulSet":           {Workload: true},
	"DaemonSet":             {Workload: true},
	"ReplicaSet":            {Disposable: true, RecreatedBy: []string{"apps/Deployment", "extensions/Deployment", "argoproj.io/Rollout"}},
	"ReplicationController": {RecreatedBy: []string{"apps.openshift.io/DeploymentConfig"}},
	"ControllerRevision":    {Disposable: true, RecreatedBy: []string{"apps/StatefulSet", "apps/DaemonSet"}},
	"Job":                   {RunsOnce: true, RecreatedBy: []string{"batch/CronJob"}},
	"ResourceClaim":         {RecreatedBy: []string{"/Pod", "scheduling.k8s.io/PodGroup"}},
	"Workload":              {RecreatedBy: []string{"batch/Job", "apps/Deployment"}},
	"PodGroup":              {RecreatedBy: []string{"batch/Job", "apps/ReplicaSet"}},

	"Endpoints": {Disposable: true, ManagedBy: []string{"endpoints.kubernetes.io/managed-by", "endpoint-controller"}},
	"EndpointSlice": {Disposable: true, ManagedBy: []string{
		"endpointslice.kubernetes.io/managed-by", "endpointslice-controller.k8s.io", "endpointslicemirroring-controller.k8s.io",
	}},
	"IPAddress":  {Runtime: true, ManagedBy: []string{"ipaddress.kubernetes.io/managed-by", "ipallocator.k8s.io"}},
	"APIService": {ManagedBy: []string{"kube-aggregator.kubernetes.io/automanaged", "true", "onstart"}},

	"ConfigMap":                {Settings: true},
	"Secret":                   {Irreplaceable: true, Settings: true},
	"PersistentVolumeClaim":    {Irreplaceable: true, HoldsData: true, RecreatedBy: []string{"/Pod"}},
	"PersistentVolume":         {Irreplaceable: true, HoldsData: true},
	"Namespace":                {Irreplaceable: true, HoldsData: true, Container: true},
	"CustomResourceDefinition": {Irreplaceable: true, HoldsData: true, Container: true},

	"Event":              {Runtime: true, Momentary: true, Disposable: true},
	"Lease":              {Runtime: true, Momentary: true, Disposable: true},
	"LeaseCandidate":     {Runtime: true, Momentary: true},
	"Node":               {Runtime: true},
	"CSINode":            {Runtime: true},
	"CSIStorageCapacity": {Runtime: true},
	"VolumeAttachment":   {Runtime: true},
	"ResourceSlice":      {Runtime: true},
	"StorageVersion":     {Runtime: true},

	"ipamblocks.crd.projectcalico.org":      {Runtime: true},
	"ipamhandles.crd.projectcalico.org":     {Runtime: true},
	"blockaffinities.crd.projectcalico.org": {Runtime: true},
}

// Builtin returns the facts about a built-in kind. A custom resource has none, even if its kind has the same name.
func Builtin(kind string) Kind { return kinds[kind] }

// KindOf returns the facts about any resource. builtinKind is empty for a custom one.
func KindOf(group, resource, builtinKind string) Kind {
	switch {
	case builtinKind != "":
		return kinds[builtinKind]
	case strings.HasSuffix(group, "snapshot.storage.k8s.io"): // of volumes, and of groups of them
		return Kind{HoldsData: !strings.HasSuffix(resource, "classes")}
	}
	return kinds[resource+"."+group]
}

// RunsOnce reports whether an object is a task, which would run again if it were recreated.
func RunsOnce(builtinKind string, fields map[string]any) bool {
	if builtinKind == "Pod" {
		return slices.Contains([]string{"Never", "OnFailure"}, nested.String(fields, "spec", "restartPolicy"))
	}
	return kinds[builtinKind].RunsOnce
}
