package cluster

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/faults"
)

func startReleasedJoiners(t *testing.T) (*cluster, []*joiner) {
	c, all := newJoiners(t, 3)
	for _, j := range all {
		j.Program = harness.PreviousBinary(t)
		j.launch()
	}
	c.formed(all)
	return c, all
}

// registerNodes creates a Kubernetes Node through each member, and waits until the leader has recorded them.
func (c *cluster) registerNodes() {
	for _, x := range c.nodes {
		putValue(c.t, x.client, "/registry/minions/"+x.name, `{"metadata":{"labels":{"node-role.kubernetes.io/control-plane":""}}}`)
	}
	harness.Eventually(c.t, "each member has a record", func() bool {
		out, _ := exec.Command(harness.KeelsonBinary(c.t), "member", "list", "-o=json", "--endpoints="+c.nodes[0].Endpoint).Output()
		return strings.Count(string(out), `"kubernetes_node"`) == len(c.nodes)
	})
}

func (c *cluster) deleteNode(name string) {
	faults.Retry(c.t, "deleting a Node", func(ctx context.Context) error {
		_, err := c.nodes[0].client.Delete(ctx, "/registry/minions/"+name)
		return err
	})
}

// TestReleasedSeat: only the seat that the previous release has stored tells the checkout that a node at a new address is no copy.
func TestReleasedSeat(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	c, all := startReleasedJoiners(t)
	moved := all[2]
	harness.Eventually(t, "the seat names the other members", func() bool {
		seat, _ := os.ReadFile(filepath.Join(moved.Dir, "data", "seat")) // it may not be there yet
		return strings.Contains(string(seat), all[0].proxy.Socket()) && strings.Contains(string(seat), all[1].proxy.Socket())
	})
	moved.Kill()
	url := "unixs://" + filepath.Join(c.dir, "moved")
	for _, flag := range []string{"--listen-peer-urls", "--initial-advertise-peer-urls"} {
		moved.args[slices.Index(moved.args, flag)+1] = url
	}
	moved.Program = harness.KeelsonBinary(t)
	moved.launch()
	moved.says("this node has new peer URLs")
	c.formed(all)
	c.serve("the move", c.nodes...)
}

// TestReleasedNodeRecords: the checkout never sees a deleted Node, and learns from the previous release's record whose it was.
func TestReleasedNodeRecords(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	c, all := startReleasedJoiners(t)
	gone := c.nodes[2].name
	c.registerNodes()
	c.deleteNode(gone)
	for _, j := range slices.Backward(all) { // first the member that would be removed if it stayed down
		j.Program = harness.KeelsonBinary(t)
		j.launch()
		j.says(saysReady)
	}
	harness.Eventually(t, "status names the deleted Node", func() bool {
		out, _ := exec.Command(harness.KeelsonBinary(t), "status", "--endpoints="+c.nodes[0].Endpoint).Output() // it may find problems
		return strings.Contains(string(out), "Node "+gone+" was deleted")
	})
}

// TestReleasedLedger: the previous release purges a value, and then loses the purge's key. The checkout restores a snapshot
// with that value, and has only the ledger beside the data, or beside the backups, to go by.
func TestReleasedLedger(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	t.Run("backups", func(t *testing.T) { testReleasedLedger(t, "sqlite", true) })
	for name, datastore := range datastores {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testReleasedLedger(t, datastore(t), false)
		})
	}
}

func testReleasedLedger(t *testing.T, url string, losesData bool) {
	dir, flags := harness.TempDir(t), []string{"--datastore", url, "--history-retention=1h"}
	if losesData {
		flags = append(flags, "--snapshot-schedule=@yearly", "--snapshot-dir="+harness.TempDir(t))
	}
	s := harness.StartProgram(t, harness.Keelson, harness.PreviousBinary(t), flags...)
	c := faults.NewClient(t, s.Endpoint)
	leaked := putValue(t, c, "/secret", "leaked")
	putValue(t, c, "/secret", "rotated")
	runProgram(t, s, "snapshot", "save", dir+"/leaked.db", "--endpoints="+s.Endpoint)
	runProgram(t, s, "purge", "/secret", "--yes", "--from="+s.Endpoint)
	deleted, err := c.Delete(t.Context(), ".keelson/purges/", clientv3.WithPrefix())
	if err != nil || deleted.Deleted != 1 {
		t.Fatalf("deleting the purge's key: %v, %v", deleted, err)
	}
	_, err = c.Compact(t.Context(), putValue(t, c, "/other", "later"), clientv3.WithCompactPhysical())
	testaid.Must(t, err)
	testaid.Must(t, s.Stop())
	if losesData {
		testaid.Must(t, os.RemoveAll(s.Dir+"/data"))
	}

	s.Program = harness.KeelsonBinary(t)
	runProgram(t, s, "restore", dir+"/leaked.db", "--yes", "--datastore="+url, "--data-dir="+s.Dir+"/data")
	s.Restart()
	harness.Eventually(t, "the value is purged again", func() bool {
		out, _ := exec.Command(s.Program, "get", "/secret", fmt.Sprint("--revision=", leaked), "--from="+s.Endpoint).CombinedOutput()
		return strings.Contains(string(out), "/secret is left out")
	})
}
