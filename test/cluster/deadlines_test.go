package cluster

import (
	"bytes"
	"context"
	"sync"
	"syscall"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/faults"
)

// TestLeasesKeepTheirTime: no change of the leader renews a lease, or loses the old leader's last renewal.
func TestLeasesKeepTheirTime(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	c := startCluster(t, 3)
	abandoned := faults.NewLongLease(t, c.nodes[0].client)
	takeovers := map[string]func(*node) (end func()){
		"kill -9": func(x *node) func() { return kill(nil, x, nil) },
		"SIGSTOP": func(x *node) func() {
			faults.Signal(t, x.Server, syscall.SIGSTOP)
			return func() { faults.Signal(t, x.Server, syscall.SIGCONT) }
		},
		"a partition": func(x *node) func() {
			c.block(c.unless(func(a, b *node) bool { return a != x && b != x }))
			return func() { c.heal(false) }
		},
	}
	listed := make(map[string]*faults.LongLease)
	for name := range takeovers {
		listed[name] = faults.NewLongLease(t, c.nodes[0].client)
	}
	faults.Age(t, c.nodes[0].client)
	for name, begin := range takeovers {
		leader, renewed := c.leader(), listed[name]
		renewed.Renew(leader.client)
		end, others := begin(leader), c.others(leader)
		c.serve(name, others...)
		abandoned.KeptItsTime(others[0].client, name)
		renewed.Left(others[0].client, name)
		end()
		c.serve("the end of "+name, c.nodes...)
	}
	for range 4 {
		leader := c.leader()
		if err := leader.Stop(); err != nil {
			t.Error(err)
		}
		leader.Restart()
	}
	abandoned.KeptItsTime(c.nodes[0].client, "a rolling restart")
	for _, x := range c.nodes {
		x.Kill()
	}
	var starting sync.WaitGroup
	for _, x := range c.nodes {
		starting.Go(x.Restart)
	}
	starting.Wait()
	abandoned.KeptItsTime(c.nodes[0].client, "a restart of all nodes")
}

// TestLeasesWithWitness: a node renews a lease while it runs alone, and the other one takes over later.
func TestLeasesWithWitness(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	p := startPair(t, nil)
	abandoned, renewed := faults.NewLongLease(t, p.nodes[0].client), faults.NewLongLease(t, p.nodes[0].client)
	faults.Age(t, p.nodes[0].client)
	alone := p.leader()
	frozen := p.others(alone)[0]
	faults.Signal(t, frozen.Server, syscall.SIGSTOP)
	renewed.Renew(alone.client)
	faults.Signal(t, frozen.Server, syscall.SIGCONT)
	p.serve("SIGCONT", p.nodes...)
	p.awaitFailover()
	leader := p.leader()
	harness.KillEither(t, p.records, leader.Server, p.others(leader)[0].Server)
	var survivor *node
	harness.Eventually(t, "a node takes over", func() bool {
		for _, x := range p.nodes {
			if x.serves(t.Context()) {
				survivor = x
			}
		}
		return survivor != nil
	})
	abandoned.KeptItsTime(survivor.client, "the failover")
	renewed.Left(survivor.client, "the failover")
}

// TestLeasesBesideReleasedNode: a leader of the previous release renews a lease that a checkpoint lists, and hands over at once.
func TestLeasesBesideReleasedNode(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	programs := []string{harness.PreviousBinary(t), harness.KeelsonBinary(t), harness.KeelsonBinary(t)}
	c := startClusterOf(t, 3, func(i int) string { return programs[i] })
	lead := func(x *node) {
		faults.Retry(t, x.name+" leads", func(ctx context.Context) error {
			_, err := c.leader().client.MoveLeader(ctx, x.MemberID())
			return err
		})
	}
	lead(c.nodes[1])
	l := faults.NewLongLease(t, c.nodes[1].client)
	faults.Age(t, c.nodes[1].client)
	lead(c.nodes[2])
	l.KeptItsTime(c.nodes[0].client, "a new leader")
	lead(c.nodes[0])
	l.Renew(c.nodes[1].client)
	lead(c.nodes[2])
	l.Left(c.nodes[2].client, "a leader of the previous release")
	c.sameData(c.nodes...)
}

// TestLeasesAcrossReleases: a restart renews no lease, the previous release finds a log with checkpoints intact,
// and its renewals count after the next upgrade.
func TestLeasesAcrossReleases(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for name, datastore := range datastores {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testLeasesAcross(t, datastore(t))
		})
	}
}

func testLeasesAcross(t *testing.T, url string) {
	current, backup := harness.KeelsonBinary(t), harness.TempDir(t)
	s := harness.StartProgram(t, harness.Keelson, current, "--datastore", url, "--continuous-backup="+backup)
	c := faults.NewClient(t, s.Endpoint)
	terms := func() int { return bytes.Count(s.Log(), []byte(`"this instance expires leases"`)) }
	restart := func(program string) {
		before := terms()
		s.Kill()
		s.Program = program
		s.Restart()
		harness.Eventually(t, "the server is the lessor", func() bool { return url == "sqlite" || terms() > before })
	}
	l := faults.NewLongLease(t, c)
	faults.Age(t, c)
	restart(current)
	l.KeptItsTime(c, "a restart")
	testaid.Must(t, s.Stop())

	s.Program = harness.PreviousBinary(t)
	runProgram(t, s, "check", "--datastore="+url, "--data-dir="+s.Dir+"/data")
	runProgram(t, s, "get", "/aged", "--from="+backup)
	restart(s.Program)
	l.Renew(c)
	restart(current)
	l.Left(c, "the previous release")
}
