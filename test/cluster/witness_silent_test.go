package cluster

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/test/harness"
)

// The status command gives up before the node does, which must not keep the alert from firing.
func TestSilentWitnessReachesTheMetric(t *testing.T) {
	t.Parallel()
	p := startPair(t, &mockS3{})
	a := p.nodes[0]
	p.routes[a].hold()
	harness.Eventually(t, "the witness counts as unusable", func() bool {
		_ = exec.Command(harness.KeelsonBinary(t), "status", "--endpoints", a.Endpoint).Run() // it fails
		return strings.Contains(a.Metrics(), "\nkeelson_witness_usable 0")
	})
	p.routes[a].resume()
	p.awaitFailover()
}
