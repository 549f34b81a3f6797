package cluster

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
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

// TestUpgradeToRoster upgrades nodes with --join while clients work. The cluster takes its size from the settings once the last has been
// upgraded. Until then each can go back, and afterwards the previous release refuses the data by its version.
func TestUpgradeToRoster(t *testing.T) {
	t.Parallel()
	c, all := startReleasedJoiners(t)
	load := c.startLoad(faults.StartLoad(t, faults.NewRandom(t)), c.nodes...)
	restart := func(j *joiner, program string) {
		load.Flows("before " + j.name + " restarts")
		testaid.Must(t, j.Stop())
		j.Program = program
		j.launch()
		j.says(saysReady)
	}
	current, previous := harness.KeelsonBinary(t), harness.PreviousBinary(t)
	resize := func() string {
		out, _ := exec.Command(current, "member", "resize", "3", "--endpoints="+all[0].Endpoint).CombinedOutput() // it may refuse
		return string(out)
	}
	restart(all[0], current)
	restart(all[1], current)
	if out := resize(); !strings.Contains(out, "once all its members answer and run this release") {
		t.Errorf("beside an older node: %s", out)
	}
	restart(all[1], previous)
	restart(all[1], current)
	restart(all[2], current)
	c.finish(load, c.nodes...)
	harness.Eventually(t, "the cluster has its size", func() bool { return strings.Contains(resize(), "already has the size 3") })
	faults.Retry(t, "a read that follows the roster", func(ctx context.Context) error {
		_, err := all[2].client.Get(ctx, "k")
		return err
	})

	testaid.Must(t, all[2].Stop())
	all[2].Program = previous
	all[2].launch()
	all[2].says("written by a newer keelson: it has schema version 3")
	all[2].wipe()
	all[2].launch()
	all[2].says("is an older keelson than the cluster's members")
	all[2].Program = current
	all[2].launch()
	c.formed(all)
}
