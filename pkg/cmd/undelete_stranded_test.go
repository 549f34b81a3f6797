package cmd

import "testing"

func TestUndeleteEndpointsThatNothingRecreates(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	const service = "/registry/services/specs/shop/db"
	const endpoints = `"labels":{"endpoints.kubernetes.io/managed-by":"endpoint-controller"},`
	const slice = `"labels":{"endpointslice.kubernetes.io/managed-by":"endpointslice-controller.k8s.io","kubernetes.io/service-name":"db"},` +
		`"ownerReferences":[{"apiVersion":"v1","kind":"Service","name":"db","uid":"db","controller":true}],`
	s.object(service, "v1", "Service", `"uid":"db",`, `,"spec":{"selector":{"app":"db"}}`)
	s.deleted("services/endpoints/shop/db", "v1", "Endpoints", endpoints, "")
	s.deleted("endpointslices/shop/stale", "discovery.k8s.io/v1", "EndpointSlice", slice, "")
	s.undeletes("all -n shop", "", exitOK, "1 EndpointSlice, 1 Endpoints (recreated by controllers)")
	s.object(service, "v1", "Service", `"uid":"db",`, `,"spec":{}`)
	s.deleted("services/endpoints/shop/db", "v1", "Endpoints", endpoints, "")
	s.deleted("endpointslices/shop/kept", "discovery.k8s.io/v1", "EndpointSlice", slice, "")
	s.undeletes("all -n shop", "db kept", exitOK, "1 EndpointSlice (recreated by controllers)")
}

func TestUndeleteReplicaSetsThatNothingRecreates(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	const deployment, steady = "/registry/deployments/shop/web", `,"status":{"replicas":1,"updatedReplicas":1}`
	const owned = `"ownerReferences":[{"apiVersion":"apps/v1","kind":"Deployment","name":"web","uid":"web","controller":true}],`
	for name, state := range map[string]string{
		"steady": steady, "paused": `,"spec":{"paused":true}`, "stuck": `,"status":{"replicas":2,"updatedReplicas":1}`,
	} {
		s.object(deployment, "apps/v1", "Deployment", `"uid":"web",`, state)
		s.deleted("replicasets/shop/"+name, "apps/v1", "ReplicaSet", owned, `,"spec":{"replicas":1}`)
		s.deleted("replicasets/shop/before-"+name, "apps/v1", "ReplicaSet", owned, `,"spec":{"replicas":0}`)
	}
	s.object(deployment, "apps/v1", "Deployment", `"uid":"web",`, steady)
	s.undeletes("rs -n shop", "paused stuck", exitOK, "1 ReplicaSet (recreated by controllers)", "3 ReplicaSet (rollout history)")
}

func TestUndeleteBuiltinAPIService(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	s.deleted("apiregistration.k8s.io/apiservices/v1.apps", "apiregistration.k8s.io/v1", "APIService",
		`"labels":{"kube-aggregator.kubernetes.io/automanaged":"onstart"},`, "")
	s.undeletes("apiservices", "", exitOK, "only when kube-apiserver restarts", "any of: controlled")
	s.undeletes("apiservices --include=controlled", "v1.apps", exitOK)
}
