package postgres

import (
	"errors"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

var rebased = regexp.MustCompile(`(?m)^keelson_postgres_rebased_appends_total \d\d`)

// awaitRebased waits until an instance has rebased ten batches since its start.
func (i *instance) awaitRebased(t *testing.T) {
	t.Helper()
	harness.Eventually(t, i.name+" rebases its batches", func() bool { return rebased.MatchString(i.Metrics()) })
}

// TestEtcdValidators: two instances beside one of the latest release pass the linearizability,
// serializability and watch checks of etcd's robustness suite, under every fault.
func TestEtcdValidators(t *testing.T) {
	tier.Scheduled(t, "upstream")
	program := filepath.Join(t.TempDir(), "robustness")
	if out, err := exec.CommandContext(t.Context(), "go", "build", "-C", "../tools/upstream", "-o", program, "./robustness").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for name, start := range map[string]func(*testing.T, int) *cluster{"pooler": startCluster, "direct": startDirect} {
		t.Run(name, func(t *testing.T) {
			c, rnd := start(t, 3), testaid.NewRandom(t)
			c.instances[2].Program = harness.PreviousBinary(t)
			c.instances[2].Restart()
			traffic := exec.CommandContext(t.Context(), program, c.endpoints()...)
			traffic.Stdout, traffic.Stderr = t.Output(), t.Output()
			input, err := traffic.StdinPipe()
			testaid.Must(t, errors.Join(err, traffic.Start()))
			for _, victim := range c.instances[:2] {
				for _, h := range harms {
					victim.awaitRebased(t)
					h.do(t, c, victim, rnd)
				}
			}
			testaid.Must(t, errors.Join(input.Close(), traffic.Wait()))
		})
	}
}
