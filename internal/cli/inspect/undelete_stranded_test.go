package inspect_test

import (
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

func TestUndeleteEndpointsThatNothingRecreates(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const service = "/registry/services/specs/shop/db"
	const endpoints = `"labels":{"endpoints.kubernetes.io/managed-by":"endpoint-controller"},`
	const slice = `"labels":{"endpointslice.kubernetes.io/managed-by":"endpointslice-controller.k8s.io","kubernetes.io/service-name":"db"},` +
		`"ownerReferences":[{"apiVersion":"v1","kind":"Service","name":"db","uid":"db","controller":true}],`
	s.Object(service, "v1", "Service", `"uid":"db",`, `,"spec":{"selector":{"app":"db"}}`)
	s.Deleted("services/endpoints/shop/db", "v1", "Endpoints", endpoints, "")
	s.Deleted("endpointslices/shop/stale", "discovery.k8s.io/v1", "EndpointSlice", slice, "")
	s.Undeletes("all -n shop", "", clitest.ExitOK, "1 EndpointSlice, 1 Endpoints (recreated by controllers)")
	s.Object(service, "v1", "Service", `"uid":"db",`, `,"spec":{}`)
	s.Deleted("services/endpoints/shop/db", "v1", "Endpoints", endpoints, "")
	s.Deleted("endpointslices/shop/kept", "discovery.k8s.io/v1", "EndpointSlice", slice, "")
	s.Undeletes("all -n shop", "db kept", clitest.ExitOK, "1 EndpointSlice (recreated by controllers)")
}

func TestUndeleteReplicaSetsThatNothingRecreates(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const deployment, steady = "/registry/deployments/shop/web", `,"status":{"replicas":1,"updatedReplicas":1}`
	const owned = `"ownerReferences":[{"apiVersion":"apps/v1","kind":"Deployment","name":"web","uid":"web","controller":true}],`
	for name, state := range map[string]string{
		"steady": steady, "paused": `,"spec":{"paused":true}`, "stuck": `,"status":{"replicas":2,"updatedReplicas":1}`,
	} {
		s.Object(deployment, "apps/v1", "Deployment", `"uid":"web",`, state)
		s.Deleted("replicasets/shop/"+name, "apps/v1", "ReplicaSet", owned, `,"spec":{"replicas":1}`)
		s.Deleted("replicasets/shop/before-"+name, "apps/v1", "ReplicaSet", owned, `,"spec":{"replicas":0}`)
	}
	s.Object(deployment, "apps/v1", "Deployment", `"uid":"web",`, steady)
	s.Undeletes("rs -n shop", "paused stuck", clitest.ExitOK, "1 ReplicaSet (recreated by controllers)", "3 ReplicaSet (rollout history)")
}

func TestUndeleteBuiltinAPIService(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Deleted("apiregistration.k8s.io/apiservices/v1.apps", "apiregistration.k8s.io/v1", "APIService",
		`"labels":{"kube-aggregator.kubernetes.io/automanaged":"onstart"},`, "")
	s.Undeletes("apiservices", "", clitest.ExitOK, "only when kube-apiserver restarts", "any of: controlled")
	s.Undeletes("apiservices --include=controlled", "v1.apps", clitest.ExitOK)
}
