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
