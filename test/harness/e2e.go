package harness

import (
	"os"
	"path/filepath"
)

// E2ERelease is the release whose conformance tests run. conda-forge has its servers.
var E2ERelease = KubeRelease{Version: "v1.34.3"}

// E2EModule is the directory of the module that requires E2ERelease, below the checkout.
const E2EModule = "test/tools/kubernetes-1.34"

// e2ePackages has the end-to-end tests, their runner, and the programs of their images, by the names that Tool takes.
var e2ePackages = map[string]string{
	"e2e.test":         "k8s.io/kubernetes/test/e2e",
	"ginkgo":           "github.com/onsi/ginkgo/v2/ginkgo",
	"agnhost":          "k8s.io/kubernetes/test/images/agnhost",
	"nonewprivs":       "k8s.io/kubernetes/test/images/nonewprivs",
	"sample-apiserver": "k8s.io/sample-apiserver",
}

func buildE2E(name string) (string, error) {
	// Kubernetes compiles much faster without optimization. Other packages keep their flags, which other builds share.
	const fast = " '-gcflags=k8s.io/...=-N -l -dwarf=false' '-gcflags=sigs.k8s.io/...=-N -l -dwarf=false'"
	env := []string{"GOFLAGS=" + os.Getenv("GOFLAGS") + fast}
	spec := tool{E2EModule, e2ePackages[name], E2ERelease.Version, E2ERelease.ldflags(), env}
	return spec.build(filepath.Join("e2e-"+E2ERelease.Version, name))
}
