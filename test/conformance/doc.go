// Package conformance runs Kubernetes' own [Conformance] tests against a cluster that stores its data in keelson.
//
// cluster.sh starts the control plane and two nodes (node.sh) in namespaces without a route out. images.sh builds stand-ins
// for the test images. excluded.txt lists the tests that are left out. The logs and Ginkgo's report stay in
// bin/test/conformance. All setups at once need root and about 15 GB of memory.
//
// To repeat some tests in one setup, on etcd:
//
//	make test-conformance RUN=/etcd/one_node FOCUS='Watchers should' KEELSON_TEST_BACKEND=etcd
package conformance
