package apiserver

import (
	"os/exec"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"sigs.k8s.io/controller-runtime/pkg/envtest"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

// TestEnvtest follows docs/clients.md.
func TestEnvtest(t *testing.T) {
	tier.Full(t)
	keelson := harness.KeelsonBinary(t)
	t.Setenv("TEST_ASSET_ETCD", keelson)
	t.Setenv("TEST_ASSET_KUBE_APISERVER", harness.Tool(t, "kube-apiserver"))
	t.Setenv("TEST_ASSET_KUBECTL", harness.Tool(t, "kubectl"))
	env := envtest.Environment{UseExistingCluster: new(false), ControlPlaneStartTimeout: 5 * time.Minute, ControlPlaneStopTimeout: 5 * time.Minute}
	env.ControlPlane.GetAPIServer().Configure().Set("advertise-address", "192.0.2.1") // the machine may have no default route
	config, err := env.Start()
	testaid.Must(t, err)
	defer func() { testaid.Must(t, env.Stop()) }()
	harness.Eventually(t, "a ConfigMap can be created", func() bool {
		_, err := kubernetes.NewForConfigOrDie(config).CoreV1().ConfigMaps("default").Create(t.Context(), configMap("a", "stored"), metav1.CreateOptions{})
		return err == nil
	})
	out, err := exec.CommandContext(t.Context(), keelson, "status", "--timeout=1m", "--endpoints="+env.ControlPlane.Etcd.URL.String()).CombinedOutput()
	if !strings.Contains(string(out), "Undelete:") { // etcd reports no such thing
		t.Errorf("%v\n%s", err, out)
	}
}
