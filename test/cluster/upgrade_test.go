package cluster

import (
	"os"
	"testing"

	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/faults"
)

// TestRollingUpgrade upgrades one node after the other, and then rolls each back, while
// clients write, read and watch through all of them. KEELSON_PREVIOUS names the old program,
// as make upgrade does; without it, old and new are the same.
func TestRollingUpgrade(t *testing.T) {
	t.Parallel()
	current, previous := harness.KeelsonBinary(t), os.Getenv("KEELSON_PREVIOUS")
	if previous == "" {
		previous = current
	}
	c := startClusterOf(t, 3, func(int) string { return previous })
	load := c.startLoad(faults.StartLoad(t, faults.NewRandom(t)), c.nodes...)
	for _, program := range []string{current, previous} {
		for _, x := range c.nodes {
			load.Flows("before " + x.name + " restarts")
			if err := x.Stop(); err != nil {
				t.Errorf("%s: %v", x.name, err)
			}
			c.serve("the stop of "+x.name, c.others(x)...)
			x.Program = program
			x.Restart()
			c.serve("the start of "+x.name+" with "+program, c.nodes...)
		}
	}
	c.finish(load, c.nodes...)
}
