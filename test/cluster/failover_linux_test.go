package cluster

import (
	"context"
	"fmt"
	"slices"
	"syscall"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/faultdisk"
	"github.com/keelson-io/keelson/test/internal/faults"
)

// failover is something that happens to a leader.
type failover struct {
	name     string
	survives bool // the leader's own clients must see no error either
	begin    func(c *cluster, leader *node, disk *faultdisk.Disk) (end func())
}

var failovers = []failover{
	{"crash", false, func(_ *cluster, leader *node, _ *faultdisk.Disk) func() {
		leader.Kill()
		return leader.Restart
	}},
	{"power cut", false, func(c *cluster, leader *node, _ *faultdisk.Disk) func() { // no connection is closed
		faults.Signal(c.t, leader.Server, syscall.SIGSTOP)
		return func() {
			leader.Kill()
			leader.Restart()
		}
	}},
	{"stop", false, func(c *cluster, leader *node, _ *faultdisk.Disk) func() {
		if err := leader.Stop(); err != nil {
			c.t.Error(err)
		}
		return leader.Restart
	}},
	{"freeze", true, func(c *cluster, leader *node, _ *faultdisk.Disk) func() {
		faults.Signal(c.t, leader.Server, syscall.SIGSTOP)
		return func() { faults.Signal(c.t, leader.Server, syscall.SIGCONT) }
	}},
	{"disk stall", true, func(c *cluster, leader *node, disk *faultdisk.Disk) func() {
		resume := disk.Hang()
		c.t.Cleanup(resume)
		harness.Eventually(c.t, "another node leads", func() bool {
			return slices.ContainsFunc(c.others(leader), func(x *node) bool { return x.leads(c.t.Context()) })
		})
		return resume
	}},
	{"move", true, func(c *cluster, leader *node, _ *faultdisk.Disk) func() {
		c.makeLeader(c.others(leader)[0])
		return func() {}
	}},
	{"broken links", true, func(_ *cluster, leader *node, _ *faultdisk.Disk) func() { // the leader stays
		leader.proxy.Cut()
		leader.proxy.Resume()
		return func() {}
	}},
}

// TestFailoverIsOnlyAPause: whatever happens to the leader, clients that never retry get the true response to every
// write, and the log has each write once.
func TestFailoverIsOnlyAPause(t *testing.T) {
	t.Parallel()
	for _, n := range []int{3, 5, 2} {
		t.Run(fmt.Sprint(n, " nodes"), func(t *testing.T) {
			if n != 3 {
				tier.Full(t)
			}
			t.Parallel()
			witness := harness.TempDir(t)
			c, disks := startFailoverCluster(t, witness, slices.Repeat([]string{harness.KeelsonBinary(t)}, n)...)
			rnd := testaid.NewRandom(t)
			for range faults.Rounds(t) {
				for _, f := range failovers {
					if n == 2 {
						harness.AwaitFailover(t, c.nodes[0].Server, c.nodes[1].Server)
					}
					leader := c.leader()
					via := c.others(leader)
					if f.survives {
						via = c.nodes
					}
					c.failOver(f, leader, disks[leader], witness, via, rnd.IntN(2) == 0)
				}
			}
		})
	}
}

// TestFailoverBesideReleasedNode: a node of the previous release takes receipts into its log, and may pass them on
// as the next leader.
func TestFailoverBesideReleasedNode(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	c, disks := startFailoverCluster(t, "", harness.KeelsonBinary(t), harness.KeelsonBinary(t), harness.PreviousBinary(t))
	leader := c.nodes[0]
	for _, f := range failovers {
		c.makeLeader(leader)
		c.failOver(f, leader, disks[leader], "", c.nodes[1:2], false)
	}
}

// startFailoverCluster starts a node for each program. Two use the witness.
func startFailoverCluster(t *testing.T, witness string, programs ...string) (*cluster, map[*node]*faultdisk.Disk) {
	disks := map[*node]*faultdisk.Disk{}
	c := startClusterWith(t, len(programs), func(i int, x *node) {
		disks[x] = faultdisk.New(t, programs[i])
		x.Program = disks[x].Program
		x.AddArgs("--snapshot-count=1000000") // a node that receives a snapshot cannot know every outcome
		if len(programs) == 2 {
			x.AddArgs("--witness=" + witness)
		}
	})
	return c, disks
}

// failOver lets f happen while clients write through the nodes via.
func (c *cluster) failOver(f failover, leader *node, disk *faultdisk.Disk, witness string, via []*node, compacting bool) {
	t, client := c.t, c.others(leader)[0].client
	var first int64
	var writers *faults.Writers
	var end func()
	begin := func() (abandon func()) {
		c.serve("the previous fault", c.nodes...)
		first, writers = c.revision(client)+1, faults.NewWriters(t)
		for _, x := range via {
			writers.Add(fmt.Sprint(x.name, "/", first), x.client)
		}
		if compacting {
			writers.AddCompactor(fmt.Sprint("compactor/", first), client)
		}
		writers.Flow("before a "+f.name, "")
		end = f.begin(c, leader, disk)
		return func() {
			writers.Abandon(end)
			c.revokeLeases(client)
		}
	}
	if len(c.nodes) == 2 { // there is no failover while the leader runs alone
		harness.FailEither(t, witness, leader.Server, c.others(leader)[0].Server, begin)
	} else {
		begin()
	}
	writers.Flow("during a "+f.name, leader.name+"/")
	end()
	writers.Flow("after a "+f.name, "")
	implied := writers.Finish()
	if t.Failed() {
		t.Fatalf("a %s of %s was more than a pause", f.name, leader.name)
	}
	faults.CheckImplied(t, client, implied, first, c.revision(client), !compacting)
	if leases, err := client.Leases(t.Context()); err != nil || len(leases.Leases) > 0 {
		t.Fatalf("leases after a %s: %v, %v", f.name, leases, err)
	}
}

func (c *cluster) revokeLeases(client *clientv3.Client) {
	harness.Eventually(c.t, "no lease is left", func() bool {
		left, err := client.Leases(c.t.Context())
		if err != nil {
			return false
		}
		for _, l := range left.Leases {
			_, _ = client.Revoke(c.t.Context(), l.ID) // the next list has the outcome
		}
		return len(left.Leases) == 0
	})
}

func (c *cluster) revision(client *clientv3.Client) (revision int64) {
	faults.Retry(c.t, "reading the revision", func(ctx context.Context) error {
		resp, err := client.Get(ctx, "revision")
		if err == nil {
			revision = resp.Header.Revision
		}
		return err
	})
	return revision
}

// TestWatchBeginsDuringElection: watchers that resume on a healthy node must not be canceled, or kube-apiserver lists again.
func TestWatchBeginsDuringElection(t *testing.T) {
	t.Parallel()
	c := startClusterWith(t, 3, func(_ int, x *node) { x.AddArgs("--heartbeat-interval=100", "--election-timeout=5000") })
	leader := c.leader()
	healthy := c.others(leader)[0]
	c.serve("the start", healthy)
	ctx, cancel := context.WithCancel(clientv3.WithRequireLeader(t.Context()))
	defer cancel()
	voter := c.others(leader)[1]
	faults.Signal(t, voter.Server, syscall.SIGSTOP) // so that the election lasts
	leader.Kill()
	harness.Eventually(t, "there is no leader", func() bool {
		status, err := healthy.status(t.Context())
		return err == nil && status.Leader == 0
	})
	events := healthy.client.Watch(ctx, "key", clientv3.WithCreatedNotify())
	created := <-events
	faults.Signal(t, voter.Server, syscall.SIGCONT)
	testaid.Must(t, created.Err())
	faults.Retry(t, "a put", func(ctx context.Context) error {
		_, err := healthy.client.Put(ctx, "key", "")
		return err
	})
	if resp := <-events; len(resp.Events) == 0 {
		t.Errorf("the watch has no event: %v", resp.Err())
	}
}
