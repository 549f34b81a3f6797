package embed

import (
	"os"
	"regexp"
	"strconv"
	"testing"
)

// TestForceBesideOtherHistory: empty nodes that found the cluster again are no majority of the
// survivor's cluster, and do not get the ID of its backups.
func TestForceBesideOtherHistory(t *testing.T) {
	t.Parallel()
	configs := configsOf(shortDir(t))
	backupID := func(nodes []clusterNode) (id string) {
		t.Helper()
		for i, n := range nodes {
			got, err := n.backend.newest().data.Name(timeout(t))
			if err != nil || i > 0 && got != id {
				t.Fatalf("the backup ID of %s is %s, %v; another node has %s", n.set.Name, got, err, id)
			}
			id = got
		}
		return id
	}
	nodes := readyNodes(t, configs...)
	nodes[0].write(t, "real")
	before := backupID(nodes)
	closeNodes(t, nodes...)
	for _, cfg := range configs[1:] {
		if err := os.RemoveAll(cfg.DataDir); err != nil {
			t.Fatal(err)
		}
	}
	nodes = readyNodes(t, configs[1:]...)
	if backupID(nodes) == before {
		t.Error("the empty cluster has the backup ID of the lost one")
	}
	refusedStart(t, forced(configs[0]), "different histories")
	closeNodes(t, nodes...)
	nodes = readyNodes(t, forced(configs[0]))
	nodes[0].hasAll(t, 1, "real")
	if backupID(nodes) != before {
		t.Error("forcing has changed the backup ID")
	}
}

func TestForceAtNewAddress(t *testing.T) {
	t.Parallel()
	dir := shortDir(t)
	old := nodeConfig(dir, 1, ClusterStateNew, 1)
	closeNodes(t, readyNodes(t, old)...)
	moved := nodeConfig(dir, 5, ClusterStateNew, 5)
	moved.DataDir = old.DataDir
	s, hook := start(t, forced(moved))
	awaitReady(t, s)
	advice := regexp.MustCompile(`etcdctl member update (\w+) --peer-urls=(\S+)$`).FindStringSubmatch(awaitLine(t, hook, "etcdctl member update"))
	id, err := strconv.ParseUint(advice[1], 16, 64)
	if err != nil {
		t.Fatal(err)
	}
	client := clientOf(t, s)
	if _, err := client.MemberUpdate(timeout(t), id, advice[2:]); err != nil {
		t.Fatal(err)
	}
	if _, err := client.MemberAdd(timeout(t), []string{"unix://" + dir + "/p6"}); err != nil {
		t.Fatal(err)
	}
	readyNodes(t, nodeConfig(dir, 6, ClusterStateExisting, 5, 6))[0].hasAll(t, 2)
}
