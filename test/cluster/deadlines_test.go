package cluster

import (
	"context"
	"syscall"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/faults"
)

// age lets enough of a lease's time pass to tell its deadline from a renewed one.
func age() time.Time {
	time.Sleep(10 * time.Second)
	return time.Now()
}

// TestLeasesKeepTheirTime: no change of the leader renews a lease, or loses the old leader's last renewal.
func TestLeasesKeepTheirTime(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	c := startCluster(t, 3)
	abandoned, renewed := faults.NewLongLease(t, c.nodes[0].client), faults.NewLongLease(t, c.nodes[0].client)
	aged := age()
	for name, begin := range map[string]func(*node) (end func()){
		"kill -9": func(x *node) func() { return kill(nil, x, nil) },
		"SIGSTOP": func(x *node) func() {
			faults.Signal(t, x.Server, syscall.SIGSTOP)
			return func() { faults.Signal(t, x.Server, syscall.SIGCONT) }
		},
		"a partition": func(x *node) func() {
			c.block(c.unless(func(a, b *node) bool { return a != x && b != x }))
			return func() { c.heal(false) }
		},
	} {
		leader := c.leader()
		renewed.Renew(leader.client)
		end, others := begin(leader), c.others(leader)
		c.serve(name, others...)
		abandoned.NotRenewedSince(aged, others[0].client, name)
		renewed.Deadline(others[0].client, name)
		end()
		c.serve("the end of "+name, c.nodes...)
		time.Sleep(election) // for the copy of the deadlines
	}
	for range 4 {
		leader := c.leader()
		if err := leader.Stop(); err != nil {
			t.Error(err)
		}
		leader.Restart()
	}
	abandoned.NotRenewedSince(aged, c.nodes[0].client, "a rolling restart")
}

// TestLeasesWithWitness: a node renews a lease while it runs alone, and the other one takes over later.
func TestLeasesWithWitness(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	p := startPair(t, nil)
	abandoned, renewed := faults.NewLongLease(t, p.nodes[0].client), faults.NewLongLease(t, p.nodes[0].client)
	aged := age()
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
	abandoned.NotRenewedSince(aged, survivor.client, "the failover")
	renewed.Deadline(survivor.client, "the failover")
}

// TestLeasesBesideReleasedNode: the renewals of a leader that tells nobody about them still count.
func TestLeasesBesideReleasedNode(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	programs := []string{harness.ReleasedBinary(t, withSeats), harness.KeelsonBinary(t), harness.KeelsonBinary(t)}
	c := startClusterOf(t, 3, func(i int) string { return programs[i] })
	lead := func(x *node) {
		faults.Retry(t, x.name+" leads", func(ctx context.Context) error {
			_, err := c.leader().client.MoveLeader(ctx, x.MemberID())
			return err
		})
	}
	lead(c.nodes[1])
	l := faults.NewLongLease(t, c.nodes[1].client)
	l.Renew(c.nodes[0].client)
	lead(c.nodes[0])
	age()
	l.Renew(c.nodes[0].client)
	lead(c.nodes[2])
	l.Deadline(c.nodes[2].client, "a leader of an older release")
}
