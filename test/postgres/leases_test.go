package postgres

import (
	"strings"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/faults"
	"github.com/keelson-io/keelson/test/internal/linearizable"
)

const (
	// takeover is the longest time in which no instance expires leases after the loss of
	// the one that did. A short lease then gets its full TTL once more.
	takeover = 15 * time.Second

	// ttl is shorter than takeover: the next instance must give leases that are kept
	// alive their full TTL.
	ttl = 5 * time.Second

	// slack is how much longer everything may take on a busy machine.
	slack = faults.Patience
)

// lessor returns the instance that expires leases.
func (c *cluster) lessor() *instance {
	c.t.Helper()
	var found *instance
	harness.Eventually(c.t, "an instance expires leases", func() bool {
		for _, i := range c.instances {
			log := string(i.Log())
			if strings.LastIndex(log, `"this instance expires leases"`) > strings.LastIndex(log, `"this instance no longer expires leases"`) {
				found = i
			}
		}
		return found != nil
	})
	return found
}

// TestLessor disturbs the instance that expires leases: another one must take over. No
// lease expires early, whichever instance renewed it, and those that are not renewed do
// expire, also when the first instance comes back.
func TestLessor(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for _, h := range []struct {
		name        string
		begin, over func(t *testing.T, lessor *instance)
	}{
		{
			"kill -9",
			func(_ *testing.T, lessor *instance) { lessor.Kill() },
			func(_ *testing.T, lessor *instance) { lessor.Restart() },
		},
		{
			"SIGSTOP",
			func(t *testing.T, lessor *instance) { faults.Signal(t, lessor.Server, syscall.SIGSTOP) },
			func(t *testing.T, lessor *instance) { faults.Signal(t, lessor.Server, syscall.SIGCONT) },
		},
		{
			"cut off",
			func(_ *testing.T, lessor *instance) { lessor.proxy.Cut() },
			func(_ *testing.T, lessor *instance) { lessor.proxy.Resume() },
		},
		{
			"no answers",
			func(_ *testing.T, lessor *instance) { lessor.proxy.Stall() },
			func(_ *testing.T, lessor *instance) { lessor.proxy.Resume() },
		},
	} {
		t.Run(h.name, func(t *testing.T) {
			t.Parallel() // mostly waiting
			testLessor(t, h.begin, h.over)
		})
	}
}

func testLessor(t *testing.T, begin, over func(*testing.T, *instance)) {
	c := startCluster(t, 3)
	first := c.lessor()
	var clients []*clientv3.Client
	for _, i := range c.instances {
		clients = append(clients, i.client(t))
	}
	faults.Lessor{
		Clients:  clients,
		Watching: faults.NewClient(t, c.without(first)...),
		TTL:      ttl,
		Within:   takeover + ttl + slack,
		Begin:    func() { begin(t, first) },
		Over: func() {
			t.Logf("%s expired leases, then %s", first.name, c.lessor().name)
			over(t, first)
		},
	}.Test(t)
}

// TestLeasesKeepTheirTime: no change of the lessor renews a lease, or loses the old lessor's last renewal.
func TestLeasesKeepTheirTime(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	c := startCluster(t, 2)
	first := c.lessor()
	abandoned, renewed := faults.NewLongLease(t, first.client(t)), faults.NewLongLease(t, first.client(t))
	faults.Age(t, first.client(t))
	old, next := first, c.instances[0]
	if next == old {
		next = c.instances[1]
	}
	terms := func() int { return strings.Count(string(next.Log()), `"this instance expires leases"`) }
	for _, how := range []string{"kill -9", "SIGTERM", "SIGTERM"} {
		before := terms()
		renewed.Renew(old.client(t))
		if how == "kill -9" {
			old.Kill()
		} else if err := old.Stop(); err != nil {
			t.Error(err)
		}
		harness.Eventually(t, "the other instance takes over", func() bool { return terms() > before })
		faults.NewLongLease(t, next.client(t)).Renew(next.client(t)) // after the new lessor's first checkpoint
		old.Restart()
		renewed.Left(next.client(t), how)
		abandoned.KeptItsTime(next.client(t), how)
		old, next = next, old
	}
}

// TestLeasesLinearizable: requests through all instances take effect in one order, and
// each answer names its revision in this order.
func TestLeasesLinearizable(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	var clients []*clientv3.Client
	for _, i := range startCluster(t, 2).instances {
		clients = append(clients, i.client(t))
	}
	linearizable.CheckStore(t, clients...)
}
