// Package kubernetes requires Kubernetes' end-to-end tests, which test/conformance builds and runs.
package kubernetes

import _ "k8s.io/kubernetes/test/e2e" // for its tests
