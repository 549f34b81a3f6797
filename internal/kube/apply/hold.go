package apply

import (
	"fmt"
	"strings"

	"github.com/keelson-io/keelson/internal/kube/manifest"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/object"
)

// workloads lists the built-in kinds that run pods.
var workloads = []string{"Pod", "ReplicationController", "ReplicaSet", "Deployment", "StatefulSet", "DaemonSet", "Job", "CronJob"}

// prerequisite is what other objects wait for: the data of a namespace or sync, the policies of a namespace, or the replicas of an old UID.
type prerequisite struct{ what, of string }

// isNetworkPolicy also knows the custom kinds of Cilium, Calico and others.
func (o *Object) isNetworkPolicy() bool { return strings.HasSuffix(o.kind(), "NetworkPolicy") }

// noteMissing records an object that could not be created, if others must wait for it.
func (r *restorer) noteMissing(o *Object) {
	switch {
	case o.is("PersistentVolumeClaim"), o.is("Secret"):
		for _, of := range append([]string{o.namespace()}, o.Ties.Trackers...) {
			r.missing[prerequisite{"data", of}] = o.Title
		}
	case o.isNetworkPolicy():
		r.missing[prerequisite{"policies", o.namespace()}] = o.Title
	case o.is("ReplicaSet"):
		for _, owner := range model.Owners(o.Stored) {
			r.missing[prerequisite{"replicas", nested.String(owner, "uid")}] = o.Title
		}
	}
}

// Endangers returns the error of an object that must wait for a Secret or claim.
func Endangers(missing string) error {
	return fmt.Errorf("not attempted, because its controller could replace the missing %s with a new one", missing)
}

// holdBack returns an error if o must wait for an object that could not be created.
func (r *restorer) holdBack(o *Object) error {
	const regardless = "to restore it regardless, omit --apply and pipe the output to kubectl create -f -"
	if o.isNetworkPolicy() { // it creates nothing
		return nil
	}
	for _, of := range append([]string{o.namespace()}, o.Ties.IDs...) {
		if missing := r.missing[prerequisite{"data", of}]; missing != "" && (o.custom() || o.is("StatefulSet")) {
			for _, tracker := range o.Ties.Trackers { // it would create this object
				r.missing[prerequisite{"data", tracker}] = missing
			}
			return Endangers(missing)
		}
	}
	if missing := r.missing[prerequisite{"policies", o.namespace()}]; missing != "" && (o.custom() || o.is(workloads...)) {
		return fmt.Errorf("not attempted, because pods could run without the missing %s; %s", missing, regardless)
	}
	// Once the owner exists, a second run leaves its ReplicaSets to a controller that never recreates them.
	if missing := r.missing[prerequisite{"replicas", o.UID}]; missing != "" && manifest.Held(object.Object{Fields: o.Stored}) {
		return fmt.Errorf("not attempted, because its controller might not recreate the missing %s; %s", missing, regardless)
	}
	return nil
}
