package cluster_test

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

func TestCopiedAndMovedNode(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	all := newMachines(t, 4)
	a, b, c, other := all[0], all[1], all[2], all[3]
	a.start().serves().put("key")
	b.join(a).start().serves()
	c.join(a).start()
	oneCluster("key", a, b, c)
	var id uint64
	c.do("reading the ID", func(ctx context.Context, client *clientv3.Client) error {
		got, err := client.Get(ctx, "key")
		if err == nil {
			id = got.Header.MemberId
		}
		return err
	})

	c.halt()
	testaid.Must(t, os.CopyFS(other.cfg.DataDir, os.DirFS(c.cfg.DataDir)))
	c.start().serves()
	testaid.Eventually(t, "the copy stops", func() bool { // on a busy machine the original may answer too late
		other.join(a).start()
		testaid.Eventually(t, "the copy starts or stops", func() bool { return closed(other.ended) || other.running.Load() != nil })
		return closed(other.ended)
	})
	other.refuses("is a copy of the data directory")

	c.halt()
	testaid.Must(t, os.RemoveAll(other.cfg.DataDir))
	testaid.Must(t, os.Rename(c.cfg.DataDir, other.cfg.DataDir))
	other.start()
	advice := fmt.Sprintf("etcdctl member update %x --peer-urls=%s", id, other.url())
	testaid.Eventually(t, "the moved node advises "+advice, func() bool { return strings.Contains(other.said(), advice) })
	other.shows("seems to have moved to", regexp.QuoteMeta(advice), "!firewall")
	a.do("following the advice", func(ctx context.Context, client *clientv3.Client) error {
		_, err := client.MemberUpdate(ctx, id, []string{other.url()})
		return err
	})
	other.serves().put("moved")
	other.shows("No problem found")
}

// TestNewAddresses: all nodes come back elsewhere, two of them in each other's place, and one much later.
func TestNewAddresses(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	all := newMachines(t, 4)
	a, b, c := all[0], all[1], all[2]
	a.start().serves().put("key")
	before := oneCluster("key", a, b.join(a).start().serves(), c.join(a).start())
	ids := []uint64{before[a.url()], before[b.url()], before[c.url()]}
	a.ip, b.ip, c.ip = b.ip, a.ip, all[3].ip
	for _, m := range all[:3] {
		m.halt()
		m.join(a).cfg.Cluster.ListenPeerURLs = []string{m.url()}
	}
	a.start()
	b.start().serves().put("moved")
	c.start().serves()
	for i, m := range all[:3] {
		a.awaitMembers(func(list map[string]uint64) bool { return list[m.url()] == ids[i] })
	}
	oneCluster("moved", a, b, c.start())
	a.shows("No problem found")
}

// awaitMembers waits for a member list, which has the IDs by peer URL.
func (m *machine) awaitMembers(isRight func(map[string]uint64) bool) {
	m.t.Helper()
	testaid.Eventually(m.t, "the member list is right", func() bool {
		ids := map[string]uint64{}
		m.do("member list", func(ctx context.Context, client *clientv3.Client) error {
			list, err := client.MemberList(ctx)
			for i := 0; err == nil && i < len(list.Members); i++ {
				ids[list.Members[i].PeerURLs[0]] = list.Members[i].ID
			}
			return err
		})
		return isRight(ids)
	})
}

// TestDeadVoter: a member that is down stays, and holds up the next join, until its Node is deleted.
func TestDeadVoter(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	all := newMachines(t, 4)
	a, b, c, d := all[0], all[1], all[2], all[3]
	a.start().serves().put("key")
	a.enableUsers()
	oneCluster("key", a, b.join(a).start().serves(), c.join(a).start())
	a.register(all[:3]...)
	c.halt()
	d.join(a).start().waits("keelson member remove")
	a.unregister(c)
	oneCluster("key", a, b, d)
}

// TestCopiedAndMovedFirstNode: the log of a cluster's first node begins with one member.
func TestCopiedAndMovedFirstNode(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	all := newMachines(t, 3)
	a, b, other := all[0], all[1], all[2]
	a.start().serves().put("key")
	oneCluster("key", a, b.join(a).start())

	a.halt()
	testaid.Must(t, os.CopyFS(other.cfg.DataDir, os.DirFS(a.cfg.DataDir)))
	other.start()
	testaid.Eventually(t, "the moved node advises an update", func() bool { return strings.Contains(other.said(), "--peer-urls="+other.url()) })
	other.halt()

	a.start().serves()
	testaid.Eventually(t, "the copy stops", func() bool { // on a busy machine the original may answer too late
		other.start()
		testaid.Eventually(t, "the copy starts or stops", func() bool { return closed(other.ended) || other.running.Load() != nil })
		return closed(other.ended)
	})
	other.refuses("is a copy of the data directory")
}

// TestCopyInPlaceOfOtherNode: with a witness, the copy would take over while its original is down.
func TestCopyInPlaceOfOtherNode(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	a, b := newPair(t)
	b.halt()
	a.halt()
	testaid.Must(t, os.CopyFS(b.wipe().cfg.DataDir, os.DirFS(a.cfg.DataDir)))
	b.start()
	testaid.Eventually(t, "the copy starts or stops", func() bool { return closed(b.ended) || b.running.Load() != nil })
	if !closed(b.ended) {
		t.Fatal("the copy runs")
	}
	b.refuses("this node has the peer URL of member")
}
