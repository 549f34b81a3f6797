package cluster

import (
	"fmt"
	"math/rand/v2"
	"syscall"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clustertest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/internal/faults"
)

// failed lists seeds that once found a bug, and the size of their cluster.
var failed = []struct {
	seed  uint64
	nodes int
}{}

// harm is a fault of one node. The function returns when the fault is over.
type harm struct {
	name string
	do   func(t *testing.T, victim *node, rnd *rand.Rand)
}

var harms = []harm{
	{"kill -9", func(_ *testing.T, victim *node, rnd *rand.Rand) {
		victim.Kill()
		time.Sleep(faults.UpTo(rnd, 2*time.Second))
		victim.Restart()
	}},
	{"SIGTERM", func(t *testing.T, victim *node, _ *rand.Rand) {
		if err := victim.Stop(); err != nil {
			t.Error(err)
		}
		victim.Restart()
	}},
	{"SIGSTOP", func(t *testing.T, victim *node, rnd *rand.Rand) {
		faults.Signal(t, victim.Server, syscall.SIGSTOP)
		time.Sleep(faults.UpTo(rnd, 4*time.Second))
		faults.Signal(t, victim.Server, syscall.SIGCONT)
	}},
	{"no connections to it", func(_ *testing.T, victim *node, rnd *rand.Rand) {
		victim.proxy.Cut()
		time.Sleep(faults.UpTo(rnd, 4*time.Second))
		victim.proxy.Resume()
	}},
	{"cut connections", func(_ *testing.T, victim *node, rnd *rand.Rand) {
		for range 5 {
			victim.proxy.Cut()
			victim.proxy.Resume()
			time.Sleep(faults.UpTo(rnd, 300*time.Millisecond))
		}
	}},
	{"a slow network", func(_ *testing.T, victim *node, rnd *rand.Rand) {
		victim.proxy.Delay(faults.UpTo(rnd, 200*time.Millisecond))
		time.Sleep(3 * time.Second)
		victim.proxy.Resume()
	}},
}

// TestFaults lets clients race through all nodes while each kind of fault is injected
// into the leader and into another node. It checks that the history is linearizable, that
// all watches received the log in order and without gaps, and that all nodes end with the
// same data.
func TestFaults(t *testing.T) {
	t.Parallel()
	for _, n := range []int{3, 5} {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			if n == 5 {
				tier.Full(t)
			}
			t.Parallel() // mostly waiting
			testFaults(t, n, testaid.NewRandom(t))
		})
	}
	for _, f := range failed {
		t.Run(fmt.Sprint("seed ", f.seed), func(t *testing.T) {
			t.Parallel()
			testFaults(t, f.nodes, testaid.Seeded(f.seed))
		})
	}
}

func testFaults(t *testing.T, nodes int, rnd *rand.Rand) {
	c := startCluster(t, nodes)
	load := c.startLoad(faults.StartLoad(t, rnd), c.nodes...)
	for range faults.Rounds(t) {
		for _, at := range rnd.Perm(len(harms)) {
			for _, ofLeader := range []bool{true, false} {
				load.Flows("before " + harms[at].name)
				victim := c.leader()
				if !ofLeader {
					others := c.others(victim)
					victim = others[rnd.IntN(len(others))]
				}
				harms[at].do(t, victim, rnd)
				c.serve(fmt.Sprintf("%s of %s (leader: %v)", harms[at].name, victim.name, ofLeader), c.nodes...)
			}
		}
		order := c.shuffled(rnd)
		c.killTogether(load, order[:half(order)]...)
		c.killTogether(load, order...)
	}
	c.finish(load, c.nodes...)
}

// killTogether kills nodes at the same time and starts them again together: if they are a
// majority, none becomes healthy before the others run.
func (c *cluster) killTogether(load *faults.Load, nodes ...*node) {
	c.t.Helper()
	load.Flows("before nodes are killed together")
	for _, x := range nodes {
		faults.Signal(c.t, x.Server, syscall.SIGKILL)
	}
	clustertest.Start(nodes...)
	c.serve("kill -9 of "+names(nodes)+" together", c.nodes...)
}
