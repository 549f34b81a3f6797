package cluster

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/faults"
)

// restartWith restarts x with another --witness; "" is none.
func (x *node) restartWith(t *testing.T, location string) {
	t.Helper()
	if err := x.Stop(); err != nil {
		t.Error(err)
	}
	x.Program = harness.KeelsonBinary(t)
	if location != "" {
		x.Program = wrap(t, "KEELSON_WITNESS="+location, x.Program)
	}
	x.Restart()
}

func (c *cluster) awaitLog(text string) {
	c.t.Helper()
	harness.Eventually(c.t, "a node logs "+text, func() bool {
		return slices.ContainsFunc(c.nodes, func(x *node) bool { return strings.Contains(string(x.Log()), text) })
	})
}

// awaitNoWitness waits until nodes neither have a witness nor want one.
func (c *cluster) awaitNoWitness(nodes ...*node) {
	c.t.Helper()
	harness.Eventually(c.t, "the witness is removed", func() bool {
		return !slices.ContainsFunc(nodes, func(x *node) bool {
			m := x.Metrics()
			return m == "" || strings.Contains(m, "keelson_witness_")
		})
	})
}

func witnessesIn(dir string) []string {
	files, _ := filepath.Glob(filepath.Join(dir, "witness-*-0000000001"))
	return files
}

// TestWitnessFollowsMembers grows a cluster from one node to three and back, and replaces a node,
// under load. All nodes have the same flag throughout.
func TestWitnessFollowsMembers(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	c, share := &cluster{t: t, dir: harness.TempDir(t)}, harness.TempDir(t)
	start := func(join ...string) *node {
		x := c.newNode()
		x.Server = c.server(x, append(join, "--witness", share, "--initial-advertise-peer-urls", x.peerURL(), "--strict-reconfig-check=true")...)
		x.Restart()
		x.client = faults.NewClient(t, x.Endpoint)
		return x
	}
	remove := func(through *node, id uint64) {
		faults.Retry(t, "a removal", func(ctx context.Context) error {
			_, err := through.client.MemberRemove(ctx, id)
			if err != nil && strings.Contains(err.Error(), "member not found") { // an earlier attempt has succeeded
				return nil
			}
			return err
		})
	}
	a := start()
	load := c.startLoad(faults.StartLoad(t, testaid.NewRandom(t)), a)
	b := start("--join", a.peerURL())
	harness.AwaitFailover(t, a.Server, b.Server)
	faults.Retry(t, "the member list", func(ctx context.Context) error {
		list, err := a.client.MemberList(ctx)
		if err == nil && len(list.Members) != 2 {
			t.Errorf("clients see the members %v", list.Members)
		}
		return err
	})

	dead := b.MemberID()
	harness.KillEither(t, share, b.Server, a.Server)
	c.serve("the loss of b", a)
	c.awaitLog("this node runs alone with the witness")
	harness.Eventually(t, "the metric shows it", func() bool { return strings.Contains(a.Metrics(), "\nkeelson_witness_running_alone 1") })
	remove(a, dead)
	b = start("--join", a.peerURL())
	harness.AwaitFailover(t, a.Server, b.Server)

	third := start("--join", b.peerURL())
	c.awaitNoWitness(a, b, third)
	load.Flows("with three nodes")
	third.ExpectExit()
	remove(a, third.MemberID())
	harness.KillEither(t, share, a.Server, b.Server)
	c.serve("the loss of a", b)
	a.Restart()
	c.finish(load, a, b)

	// The last node does not depend on a flag that was left on.
	a.ExpectExit()
	remove(b, a.MemberID())
	c.awaitNoWitness(b)
	a.Kill() // either node may have a write to the share in flight
	b.Kill()
	if err := os.RemoveAll(share); err != nil {
		t.Fatal(err)
	}
	b.Restart()
	c.serve("a restart without the share", b)
}

// TestWitnessFlags: the witness changes only when both nodes ask for the same change, and a lost
// record is replaced.
func TestWitnessFlags(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	first, second := harness.TempDir(t), harness.TempDir(t)
	c := startCluster(t, 2)
	a, b := c.nodes[0], c.nodes[1]
	lead := func(x *node) {
		harness.Eventually(t, x.name+" leads", func() bool {
			if leader := c.leader(); leader != x {
				ctx, cancel := context.WithTimeout(t.Context(), 10*election)
				defer cancel()
				_, _ = leader.client.MoveLeader(ctx, x.MemberID()) // the next round checks it
			}
			return x.leads(t.Context())
		})
	}
	refused := func(why string) {
		harness.Eventually(t, "a logs "+why, func() bool {
			lead(a)
			return strings.Contains(string(a.Log()), why)
		})
	}
	a.restartWith(t, first)
	refused("it was started without --witness")
	b.restartWith(t, second)
	refused("give both nodes the same value")
	if got := slices.Concat(witnessesIn(first), witnessesIn(second)); len(got) > 0 || !strings.Contains(a.Metrics(), "\nkeelson_witness_usable 0") {
		t.Fatalf("nodes that disagree have created %q, or report a witness", got)
	}
	b.restartWith(t, first+"/")
	harness.AwaitFailover(t, a.Server, b.Server)
	c.awaitLog("the witness is on this machine's own disk")

	// One node forgets the flag, the other has a wrong one.
	a.restartWith(t, "")
	b.restartWith(t, second)
	harness.KillEither(t, first, a.Server, b.Server)
	c.serve("the loss of a", b)
	a.Restart()
	harness.KillEither(t, first, b.Server, a.Server)
	c.serve("the loss of b", a)
	b.Restart()

	a.restartWith(t, second)
	harness.Eventually(t, "the witness has moved", func() bool {
		return slices.ContainsFunc(strings.Split(string(b.Log()), "\n"), func(line string) bool {
			return strings.Contains(line, "the witness was added") && strings.Contains(line, second)
		})
	})
	harness.AwaitFailover(t, a.Server, b.Server)

	lost, _ := filepath.Glob(filepath.Join(second, "*"))
	for _, file := range lost {
		if err := os.Remove(file); err != nil && !os.IsNotExist(err) {
			t.Fatal(err)
		}
	}
	c.serve("the loss of the record", a, b)
	harness.Eventually(t, "keelson status notices, and the record is replaced", func() bool {
		_ = exec.Command(harness.KeelsonBinary(t), "status", "--endpoints", a.Endpoint).Run() // it fails at first
		return len(witnessesIn(second)) > 0
	})
	harness.AwaitFailover(t, a.Server, b.Server)

	a.restartWith(t, "none")
	b.restartWith(t, "none")
	c.awaitNoWitness(a, b)
}
