package upstream

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

// TestKubernetesStorage runs the storage correctness test of the newest Kubernetes. Racing
// clients use kube-apiserver's storage layer, with and without its cache, and every response
// and watch event is compared with a model. The test starts the program etcd, which is keelson.
func TestKubernetesStorage(t *testing.T) {
	tier.Scheduled(t, "kubernetes")
	bin := t.TempDir()
	installAsEtcd(t, bin)
	program := filepath.Join(bin, "tests")
	build, err := harness.KubeReleases[0].Go(t.Context(), "test", "-c", "-trimpath", "-vet=off", "-ldflags=-s -w", "-o", program,
		"k8s.io/kubernetes/test/integration/apiserver/storage")
	if err != nil {
		t.Fatal(err)
	}
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", build, err, out)
	}
	// In the machine's network, it would use any server that listens on port 2379.
	cmd := inOwnNetwork(program, "-test.v", "-test.timeout=20m", "-test.run=^TestCorrectness$")
	cmd.Dir = bin
	cmd.Env = append(os.Environ(), "PATH="+bin+":"+os.Getenv("PATH"), "TMPDIR="+harness.TempDir(t), "KUBE_INTEGRATION_ETCD_URL=")
	out, err := cmd.CombinedOutput()
	if err != nil || !strings.Contains(string(out), "--- PASS: TestCorrectness/cacher ") {
		t.Fatalf("%v\n%s", err, out)
	}
	for line := range strings.Lines(string(out)) {
		if result.MatchString(line) {
			t.Log(strings.TrimSpace(line))
		}
	}
}
