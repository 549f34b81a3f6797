package cluster

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/clustertest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/faults"
)

// storedJoiners prepares the nodes a, b and c of an archive, which were formed with --join.
func storedJoiners(t *testing.T, archive string) (*cluster, []*harness.Server) {
	names := []string{"a", "b", "c"}
	servers := storedNodes(t, archive, names, "--join=unixs://a:2380,unixs://b:2380,unixs://c:2380", "--cluster-size=3", keepHistory)
	c := &cluster{t: t}
	for i, s := range servers {
		c.nodes = append(c.nodes, &node{Server: s, name: names[i], client: faults.NewClient(t, s.Endpoint)})
	}
	return c, servers
}

// awaitOutput repeats a command until it prints want, whatever its exit code is.
func awaitOutput(t *testing.T, line, want string) {
	t.Helper()
	harness.Eventually(t, "keelson "+line+" says: "+want, func() bool {
		out, _ := exec.Command(harness.KeelsonBinary(t), strings.Fields(line)...).CombinedOutput()
		return strings.Contains(string(out), want)
	})
}

// TestStoredRoster: only the roster has the size 5. c was down during the writes, so it gets them from the compressed entries in the
// Raft log of another node.
func TestStoredRoster(t *testing.T) {
	t.Parallel()
	c, servers := storedJoiners(t, "d019afc4/roster")
	clustertest.Start(servers...)
	for _, s := range servers {
		wantStoredWrites(t, s.Endpoint)
		if strings.Contains(string(s.Log()), "sending a snapshot") {
			t.Errorf("a node needs a snapshot:\n%s", s.Log())
		}
	}
	says(t, 0, "member resize 5 --endpoints="+servers[2].Endpoint, "already has the size 5")
	c.sameData(c.nodes...)
}

// TestStoredNonvoters opens a cluster without a roster, in which b and c have lost their Nodes and their votes. Once all nodes answer,
// it takes its size from their settings, and their Nodes from the stored records.
func TestStoredNonvoters(t *testing.T) {
	t.Parallel()
	c, servers := storedJoiners(t, "ff0d5a77/nonvoters")
	endpoints := " --endpoints=" + servers[0].Endpoint
	servers[0].Restart()
	says(t, 1, "member resize 3"+endpoints, "once all its members answer")

	clustertest.Start(servers[1:]...)
	awaitOutput(t, "member resize 3"+endpoints, "already has the size 3")
	awaitOutput(t, "status"+endpoints, "Node c was deleted")
	c.awaitVoters(1, 3)
	for _, s := range servers {
		wantStoredWrites(t, s.Endpoint)
		says(t, 0, "get /via-c --from="+s.Endpoint, "forwarded")
	}
	c.registerNodes()
	c.awaitVoters(3, 3)
}

// TestStoredRemovals opens a cluster without a roster that has removed members for their deleted Nodes. Each name in such a record
// serves to keep that member out. By its record, c joins again.
func TestStoredRemovals(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	c, servers := storedJoiners(t, "ff0d5a77/removed")
	clustertest.Start(servers[:2]...)
	c.awaitVoters(2, 2)
	for _, name := range []string{"cp0.internal", "cp1", "abc2", "https://cp3:2380"} {
		remove := "member remove " + name + " --endpoints=" + servers[0].Endpoint
		awaitOutput(t, remove+" --dry-run", "would keep "+name+", which")
		says(t, 0, remove, "will not rejoin")
		says(t, 0, remove, "nothing to remove")
	}

	returning := servers[2]
	returning.Restart()
	harness.Eventually(t, "c joins again", func() bool { return strings.Contains(string(returning.Log()), "it joins again") })
	c.registerNodes()
	c.awaitVoters(3, 3)
	wantStoredKeys(t, c.nodes[2].client, 0)
}
