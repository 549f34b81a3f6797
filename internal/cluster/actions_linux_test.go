package cluster_test

import (
	"context"
	"slices"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/cluster/memberfile"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// TestDisabledActions: with all actions turned off, the members change only by hand. The test follows each piece of advice.
func TestDisabledActions(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	all := newMachines(t, 4)
	a, b, c := all[0], all[1], all[2]
	for _, m := range all {
		m.cfg.DisableActions = []string{"all"}
	}
	promote := func(m *machine) {
		t.Helper()
		testaid.Eventually(t, "the learner waits", func() bool { return testaid.Says(t, m.said(), "etcdctl member promote") })
		a.do("member promote", func(ctx context.Context, client *clientv3.Client) error {
			list, err := client.MemberList(ctx)
			for i := 0; err == nil && i < len(list.Members); i++ {
				if member := list.Members[i]; member.IsLearner {
					_, err = client.MemberPromote(ctx, member.ID)
				}
			}
			return err
		})
		m.serves()
	}
	a.start().serves().put("k")
	promote(b.join(a).start())
	promote(c.join(a).start())
	before := oneCluster("k", a, b, c)

	c.wipe().start().waits("run keelson member remove")
	a.do("member remove", func(ctx context.Context, client *clientv3.Client) error {
		list, err := client.MemberList(ctx)
		for i := 0; err == nil && i < len(list.Members); i++ {
			if id := list.Members[i].ID; id == before[c.url()] {
				_, err = client.MemberRemove(ctx, id)
			}
		}
		return err
	})
	testaid.Must(t, memberfile.Invite(c.endsAsRemoved().cfg.DataDir, 0))
	promote(c.start())

	listed := c.url()
	c.halt()
	c.ip = all[3].ip
	c.cfg.Cluster.ListenPeerURLs = []string{c.url()}
	c.start().serves().put("moved")
	a.shows("turned off on", "!Last action")
	a.awaitMembers(func(list map[string]uint64) bool { return list[listed] != 0 })
	for _, m := range all[:3] {
		m.halt()
		if strings.Contains(m.said(), "action:") {
			t.Errorf("%s has taken an action", m.ip)
		}
	}

	for _, m := range all[:3] {
		m.cfg.DisableActions = nil
		m.start()
	}
	a.serves().shows("Last action: +new_address on .* answers at "+c.url(), "!turned off")
	c.wipe().start()
	oneCluster("moved", a, b, c)
	for _, m := range all[:3] {
		m.halt()
	}
	for _, action := range []string{"new_address", "replace_member", "promote_learner", "stopping_leader"} {
		if !slices.ContainsFunc(all[:3], func(m *machine) bool { return strings.Contains(m.said(), "action:"+action) }) {
			t.Errorf("no log has the action %s", action)
		}
	}
}
