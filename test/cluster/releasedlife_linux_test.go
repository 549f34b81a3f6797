package cluster

import (
	"context"
	"fmt"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/faults"
)

func (c *cluster) awaitVoters(voters, members int) {
	c.t.Helper()
	faults.Retry(c.t, fmt.Sprint(voters, " of ", members, " members vote"), func(ctx context.Context) error {
		list, err := c.nodes[0].client.MemberList(ctx)
		if err != nil {
			return err
		}
		voting := 0
		for _, m := range list.Members {
			if !m.IsLearner {
				voting++
			}
		}
		if voting != voters || len(list.Members) != members {
			return fmt.Errorf("%d of %d do", voting, len(list.Members))
		}
		return nil
	})
}

// upgradeAll kills all nodes before it starts the checkout, which therefore has only their files.
func upgradeAll(t *testing.T, all []*joiner) {
	for _, j := range all {
		j.Kill()
	}
	for _, j := range all {
		j.Program = harness.KeelsonBinary(t)
		j.launch()
	}
	for _, j := range all {
		j.says(saysReady)
	}
}

// TestReleasedNonvoters opens Raft logs in which the previous release has taken two votes away, and left the receipts of forwarded writes.
func TestReleasedNonvoters(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	c, all := startReleasedJoiners(t)
	c.registerNodes()
	c.deleteNode(all[1].name)
	c.deleteNode(all[2].name)
	c.awaitVoters(1, 3)
	forwarded := putValue(t, all[2].client, "/forwarded", "kept")

	upgradeAll(t, all)
	c.awaitVoters(1, 3)
	for _, j := range all {
		got, err := faults.Get(t, j.client, "/forwarded", clientv3.WithMinModRev(forwarded))
		if err != nil || len(got.Kvs) != 1 {
			t.Errorf("%s has %v, %v", j.name, got, err)
		}
	}
	c.registerNodes()
	c.awaitVoters(3, 3)
}

// TestReleasedReturn: the previous release removes a member for its deleted Node. By that record, the checkout lets it join again.
func TestReleasedReturn(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	c, all := startReleasedJoiners(t)
	c.registerNodes()
	removed := all[2]
	removed.Kill()
	c.deleteNode(removed.name)
	c.awaitVoters(2, 2)

	upgradeAll(t, all[:2])
	removed.Program = harness.KeelsonBinary(t)
	removed.launch()
	removed.says("it joins again")
	removed.says(saysReady)
	c.registerNodes()
	c.awaitVoters(3, 3)
}

// TestRollingUpgradeOfJoiners upgrades nodes with --join while clients work. Even after the last one, a node can go back to the
// previous release, with its data or without.
func TestRollingUpgradeOfJoiners(t *testing.T) {
	t.Parallel()
	c, all := startReleasedJoiners(t)
	load := c.startLoad(faults.StartLoad(t, testaid.NewRandom(t)), c.nodes...)
	restart := func(j *joiner, program string) {
		load.Flows("before " + j.name + " restarts")
		testaid.Must(t, j.Stop())
		j.Program = program
		j.launch()
		j.says(saysReady)
	}
	current, previous := harness.KeelsonBinary(t), harness.PreviousBinary(t)
	for _, j := range all {
		restart(j, current)
	}
	restart(all[2], previous)
	c.finish(load, c.nodes...)
	says(t, 0, "member resize 3 --endpoints="+all[0].Endpoint, "already has the size 3")

	for _, program := range []string{previous, current} {
		all[2].wipe()
		all[2].Program = program
		all[2].launch()
		c.formed(all)
	}
}
