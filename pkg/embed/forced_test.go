package embed

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/pkg/datadir"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// notes returns the notes of keelson check on dir.
func notes(t *testing.T, dir string) string {
	t.Helper()
	report, err := datadir.Place(dir).Check(t.Context(), nil)
	noError(t, err)
	return strings.Join(report.Notes, "\n")
}

// TestForcedTooEarly: a node with more writes comes back after another was forced. check shows
// which of them to continue from. An old node serves old data until it is stopped and replaced.
func TestForcedTooEarly(t *testing.T) {
	t.Parallel()
	dir := shortDir(t)
	configs := configsOf(dir)
	nodes := readyNodes(t, configs...)
	closeNodes(t, nodes[2])
	nodes[0].write(t, "acked")
	closeNodes(t, nodes[:2]...)
	lagging, err := raftlog.Inspect(configs[2].DataDir)
	noError(t, err)
	for range 2 { // forcing again keeps the numbers
		closeNodes(t, readyNodes(t, forced(configs[2]))...)
		noError(t, os.Remove(filepath.Join(configs[2].DataDir, "raft", "force-new-cluster.used")))
		want := fmt.Sprintf("forced at entry %d of term %d", lagging.Last, lagging.LastTerm)
		if got := notes(t, configs[2].DataDir); !strings.Contains(got, want) {
			t.Fatalf("check notes %q, want %q", got, want)
		}
	}
	back, err := raftlog.Inspect(configs[0].DataDir)
	noError(t, err)
	if back.Forced || slices.Compare([]uint64{back.LastTerm, back.Last}, []uint64{lagging.LastTerm, lagging.Last}) <= 0 {
		t.Fatalf("the comparison does not choose the node with the write: %+v against %+v", back, lagging)
	}
	survivor := readyNodes(t, forced(configs[0]))[0]
	survivor.write(t, "new")
	closeNodes(t, survivor)

	old := startNode(t, configs[1]) // it cannot reach the forced node
	if got, err := old.client.Get(timeout(t), "new", clientv3.WithSerializable()); err != nil || got.Count != 0 {
		t.Fatalf("the old node answers %v, %v", got, err)
	}
	closeNodes(t, old)
	noError(t, os.Rename(configs[1].DataDir, dir+"/old"))
	survivor = readyNodes(t, configs[0])[0]
	_, err = survivor.client.MemberAdd(timeout(t), []string{"unix://" + dir + "/p2"})
	noError(t, err)
	joined := readyNodes(t, nodeConfig(dir, 2, ClusterStateExisting, 1, 2))[0]
	joined.hasAll(t, 2, "acked", "new")
	closeNodes(t, joined, survivor)
}

// TestRemovedByForce: a node with the only copy of a write meets the forced node, and is removed.
// check says how to find that out, and its directory still has the write.
func TestRemovedByForce(t *testing.T) {
	t.Parallel()
	configs := configsOf(shortDir(t))
	nodes := readyNodes(t, configs...)
	closeNodes(t, nodes[2])
	nodes[0].write(t, "acked")
	closeNodes(t, nodes[:2]...)
	survivor := readyNodes(t, forced(configs[2]))[0]
	lost := startNode(t, configs[0])
	testaid.Eventually(t, "the lost node is removed", func() bool { return layout.Inspect(configs[0].DataDir).Removed })
	_ = lost.Close() // reports the removal
	closeNodes(t, survivor)

	if got := notes(t, configs[0].DataDir); !strings.Contains(got, "may also have the only copy") {
		t.Errorf("check notes %q", got)
	}
	removed, err := raftlog.Inspect(configs[0].DataDir)
	noError(t, err)
	kept, err := raftlog.Inspect(configs[2].DataDir)
	noError(t, err)
	if slices.Compare([]uint64{removed.LastTerm, removed.Last}, []uint64{kept.ForcedTerm, kept.ForcedEntry}) <= 0 {
		t.Fatalf("the comparison does not show the newer write: %+v against %+v", removed, kept)
	}
	rescued := readyNodes(t, forced(configs[0]))[0]
	rescued.hasAll(t, 1, "acked")
	closeNodes(t, rescued)
}

// TestCheckNotesLostIncarnation: the note names the file, and replacing the node clears it.
func TestCheckNotesLostIncarnation(t *testing.T) {
	t.Parallel()
	dir := shortDir(t)
	configs := configsOf(dir)
	nodes := readyNodes(t, configs...)
	awaitMet(t, configs...)
	id := nodes[2].backend.memberID
	closeNodes(t, nodes[2])
	file := filepath.Join(configs[2].DataDir, "raft", fmt.Sprintf("incarnation-%x", id))
	noError(t, os.Remove(file))
	if got := notes(t, configs[2].DataDir); !strings.Contains(got, file+" is missing") {
		t.Errorf("check notes %q", got)
	}
	closeNodes(t, replaceThird(t, dir, nodes[0], id))
	if got := notes(t, configs[2].DataDir); strings.Contains(got, "incarnation") {
		t.Errorf("after the replacement check notes %q", got)
	}
}
