package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/cluster/memberfile"
	"github.com/keelson-io/keelson/internal/cluster/roster"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// register creates the Nodes of machines, and waits until the leader has recorded them.
func (m *machine) register(machines ...*machine) {
	const node = `{"metadata": {"labels": {"node-role.kubernetes.io/control-plane": ""}}, "status": {"addresses": [{"address": %q}]}}`
	for _, x := range machines {
		m.do("creating a Node", func(ctx context.Context, client *clientv3.Client) error {
			_, err := client.Put(ctx, "/registry/minions/"+x.ip, fmt.Sprintf(node, x.ip))
			return err
		})
	}
	testaid.Eventually(m.t, "the leader has seen all Nodes", func() bool {
		hasNoNode := func(o roster.Machine) bool { return o.Node.Name == "" }
		return len(slices.DeleteFunc(m.resize(0).Machines, hasNoNode)) >= len(machines)
	})
}

func (m *machine) unregister(machines ...*machine) {
	for _, x := range machines {
		m.do("deleting a Node", func(ctx context.Context, client *clientv3.Client) error {
			_, err := client.Delete(ctx, "/registry/minions/"+x.ip)
			return err
		})
	}
}

func (m *machine) awaitVoters(voters, members int) {
	m.t.Helper()
	m.do(fmt.Sprint(voters, " of ", members, " members vote"), func(ctx context.Context, client *clientv3.Client) error {
		list, err := client.MemberList(ctx)
		if err != nil {
			return err
		}
		voting := 0
		for _, member := range list.Members {
			if !member.IsLearner {
				voting++
			}
		}
		if voting != voters || len(list.Members) != members {
			return errors.New("not yet")
		}
		return nil
	})
}

// learnsOfRemoval starts a machine that was removed while it was off.
func (m *machine) learnsOfRemoval() *machine {
	m.t.Helper()
	return m.start().endsAsRemoved()
}

func (m *machine) endsAsRemoved() *machine {
	m.t.Helper()
	testaid.Eventually(m.t, m.ip+" stops", func() bool { return closed(m.ended) })
	if !errors.Is(m.err, eventlog.ErrRemoved) {
		m.t.Fatalf("%s stops with %v", m.ip, m.err)
	}
	return m
}

// TestDeletedNodesOfRunningMachines: the leader and a follower lose their votes, serve all along, and get their votes back.
func TestDeletedNodesOfRunningMachines(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	all := newMachines(t, 3)
	a, b, c := all[0], all[1], all[2]
	a.start().serves().put("key")
	before := oneCluster("key", a, b.join(a).start().serves(), c.join(a).start())
	a.register(all...)
	a.unregister(a, b)
	c.awaitVoters(1, 3)
	for _, nonvoter := range []*machine{a, b.start().serves()} {
		nonvoter.do("watching", func(ctx context.Context, client *clientv3.Client) error {
			got, err := client.Get(ctx, "watched")
			if err != nil {
				return err
			}
			events := client.Watch(clientv3.WithRequireLeader(ctx), "watched", clientv3.WithRev(got.Header.Revision+1))
			nonvoter.put("watched")
			if response := <-events; len(response.Events) == 0 {
				return fmt.Errorf("no event: %w", response.Err())
			}
			return nil
		})
	}
	a.shows("serves without a vote", "has no vote, because", "!serves no clients")
	c.halt() // a recovery must not take a nonvoter for a node that serves
	testaid.Eventually(t, "the nonvoter has no leader", func() bool { return !a.look(b).Serving })
	c.start().serves()
	a.register(a, b)
	c.awaitVoters(3, 3)
	if after := oneCluster("watched", all...); fmt.Sprint(after) != fmt.Sprint(before) {
		t.Errorf("the members were %x, and are %x", before, after)
	}
}

// TestRetiredMachineReturns: the first node of a pair is retired, and switched on while the survivor is off.
func TestRetiredMachineReturns(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	all := newMachines(t, 2)
	a, b := all[0], all[1]
	a.cfg.HistoryRetention, b.cfg.HistoryRetention = time.Hour, time.Hour
	a.start().serves().put("key")
	a.enableUsers()
	oneCluster("key", a, b.join(a).start())
	a.register(all...)
	a.unregister(a)
	b.awaitVoters(1, 2)
	a.halt()
	b.awaitVoters(1, 1)
	a.learnsOfRemoval()

	b.halt()
	a.start().waits("joins again if a deleted Node was the reason")
	b.start().serves()
	a.serves().put("back")
	b.awaitVoters(1, 2)
	if _, err := os.Stat(filepath.Join(a.cfg.DataDir, layout.BeforeRejoin)); err == nil {
		t.Error("the old data is still there")
	}

	a.halt()
	b.put("alone")
	b.awaitVoters(1, 1)
	a.learnsOfRemoval().start().serves().register(a)
	b.awaitVoters(2, 2)
	ids := oneCluster("alone", all...)

	b.do("removing the member", func(ctx context.Context, client *clientv3.Client) error {
		if closed(a.ended) {
			return nil
		}
		_, err := client.MemberRemove(ctx, ids[a.url()])
		return err
	})
	a.endsAsRemoved().start().endsAsRemoved()
	b.halt()
	a.start().endsAsRemoved()
}

// TestReplacedMachineStaysOut: a tool replaces c with d. Then c boots twice: once as it was, and once after it has set
// its data aside, as if it had lost a race for the place.
func TestReplacedMachineStaysOut(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	all := newMachines(t, 4)
	a, b, c, d := all[0], all[1], all[2], all[3]
	a.start().serves().put("key")
	ids := oneCluster("key", a, b.join(a).start().serves(), c.join(a).start())
	a.register(a, b, c)
	a.resize(3)
	d.join(a).start().serves().register(all...)
	a.shows("4 voters, which is 1 more", "by the order of joining")
	a.unregister(c)
	a.awaitVoters(3, 4)
	c.halt()
	a.awaitVoters(3, 3)
	a.shows("another machine has taken its place", "!more than")
	a.register(c)

	c.learnsOfRemoval()
	for range 2 {
		c.start().endsAsRemoved()
		if !strings.Contains(c.err.Error(), "another machine has taken its place") {
			t.Errorf("the node stops with %v", c.err)
		}
		testaid.Must(t, memberfile.Return(c.cfg.DataDir, ids[c.url()]))
	}
	a.awaitVoters(3, 3)
}

// TestSurplusVoter follows both pieces of advice.
func TestSurplusVoter(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	all := newMachines(t, 3)
	a, b, c := all[0], all[1], all[2]
	a.start().serves().put("key")
	b.cfg.Cluster.ClusterSize = 2
	ids := oneCluster("key", a, b.join(a).start().serves(), c.join(a).start())
	a.shows("3 voters, which is 1 more")
	a.resize(3)
	a.shows("can lose 1 node", "!more than")
	b.start().serves() // its old setting is no change
	a.awaitSize(3)
	b.cfg.Cluster.ClusterSize = 4
	b.start().serves()
	a.shows("3 members, but its size is 4")
	b.cfg.Cluster.ClusterSize = 2
	b.start().serves()
	a.shows("3 voters, which is 1 more")
	a.do("removing the member", func(ctx context.Context, client *clientv3.Client) error {
		_, err := client.MemberRemove(ctx, ids[c.url()])
		return err
	})
	a.shows("two voting nodes", "!more than")
}

// TestRebootsWithDeletedNodes: each node of a pair with a witness loses its Node while it is off.
func TestRebootsWithDeletedNodes(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	a, b := newPair(t)
	a.register(a, b)
	for off, on := range map[*machine]*machine{a: b, b: a} {
		off.halt()
		on.unregister(off)
		on.awaitVoters(1, 1)
		off.learnsOfRemoval().start().serves().register(off)
		on.awaitVoters(2, 2)
		on.shows("can lose 1 node", "has rejoined")
		oneCluster("k", a, b)
	}
}
