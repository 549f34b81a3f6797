package cluster

import (
	"encoding/json"
	"os/exec"
	"testing"

	"github.com/keelson-io/keelson/test/harness"
)

// TestStatusDuringRollingUpgrade asks through old and new nodes.
func TestStatusDuringRollingUpgrade(t *testing.T) {
	t.Parallel()
	current, previous := harness.KeelsonBinary(t), harness.PreviousBinary(t)
	c := startClusterOf(t, 3, func(int) string { return previous })
	type report struct {
		Verdict string
		Nodes   []struct {
			Name              string
			Serving, Complete bool
		}
	}
	shows := func(via *node, serving int) (r report) {
		harness.Eventually(t, "status through "+via.name+" shows the nodes that serve", func() bool {
			out, _ := exec.Command(current, "status", "-o", "json", "--timeout=20s", "--endpoints="+via.Endpoint).Output() // the verdict is in out
			r = report{}
			found := 0
			if err := json.Unmarshal(out, &r); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
			for _, n := range r.Nodes {
				if n.Serving {
					found++
				}
				if r.Verdict == "ok" && !n.Complete {
					t.Fatalf("all is well, although %s has not reported everything", n.Name)
				}
			}
			return len(r.Nodes) == 3 && found == serving
		})
		return r
	}
	for _, x := range c.nodes {
		x.Kill()
		for _, via := range c.others(x) {
			if r := shows(via, 2); r.Verdict == "ok" {
				t.Errorf("all is well without %s", x.name)
			}
		}
		x.Program = current
		x.Restart()
		for _, via := range c.nodes {
			shows(via, 3)
		}
	}
	harness.Eventually(t, "all is well after the upgrade", func() bool { return shows(c.nodes[0], 3).Verdict == "ok" })
}
