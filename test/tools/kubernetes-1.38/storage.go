// Package kubernetes requires Kubernetes' programs, and its storage correctness test, which
// test/upstream builds and runs against keelson instead of etcd.
package kubernetes

import (
	_ "github.com/anishathalye/porcupine"                    // for the test
	_ "k8s.io/kubernetes/test/integration/apiserver/storage" // for its test
)
