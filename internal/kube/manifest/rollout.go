package manifest

import (
	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/object"
)

// Held reports whether a workload's rollout is paused or unfinished. Its controller creates only
// the newest version, or nothing, so the running version survives only in its dependents.
func Held(o object.Object) bool {
	spec, status := nested.Map(o.Fields, "spec"), nested.Map(o.Fields, "status")
	count := func(name string) int64 { return nested.Get[int64](status, name) }
	stale := count("observedGeneration") < nested.Get[int64](o.Fields, "metadata", "generation")
	onDelete := nested.String(spec, "updateStrategy", "type") == "OnDelete"
	switch groupOf(o.APIVersion()) + "/" + o.Kind() {
	case "apps/Deployment", "extensions/Deployment", "argoproj.io/Rollout":
		return spec["paused"] == true || count("updatedReplicas") < count("replicas")
	case "apps/StatefulSet":
		partitioned := nested.Get[int64](spec, "updateStrategy", "rollingUpdate", "partition") > 0
		return count("updatedReplicas") < count("replicas") || onDelete && stale ||
			partitioned && (stale || nested.String(status, "currentRevision") != nested.String(status, "updateRevision"))
	case "apps/DaemonSet", "extensions/DaemonSet":
		return count("updatedNumberScheduled") < count("currentNumberScheduled") || onDelete && stale
	}
	return false
}

// warnHeld says what restoring the dependents of a held workload cannot preserve.
func (m *Maker) warnHeld(o object.Object, kind string) {
	switch {
	case !Held(o):
	case kind != "Deployment":
		m.warn("has an unfinished rollout: only pods that are restored with it keep their version; any pod that it creates gets the newest template")
	case nested.Get[bool](o.Fields, "spec", "paused"):
		m.warn("is paused: until it is resumed, it has pods only if its ReplicaSets exist or are restored with it")
	default:
		m.warn("has an unfinished rollout: the previous version runs only if its ReplicaSet exists or is restored with it")
	}
}
