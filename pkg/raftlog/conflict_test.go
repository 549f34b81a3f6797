package raftlog_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// TestConflict: node 2 goes back to an older copy of its directory, and elects node 3, which
// has missed a write. Node 1 has the only copy of that write. It answers no read, stops for
// good, and still has the write when it is forced. A crash takes its commit index, so that only
// its database shows that the write was committed.
func TestConflict(t *testing.T) {
	t.Parallel()
	for _, crash := range []bool{false, true} {
		t.Run(fmt.Sprint("crash=", crash), func(t *testing.T) {
			t.Parallel()
			must := func(errs ...error) {
				t.Helper()
				if err := errors.Join(errs...); err != nil {
					t.Fatal(err)
				}
			}
			net, dir := newNetwork(), t.TempDir()
			net.election = patient
			nodes := nodesOf(t, net, dir, 3)
			shared := appendTo(t, nodes[0], eventlog.Head{}, "shared")
			for _, n := range nodes[1:] {
				_, err := n.Head(t.Context())
				must(err, n.Close())
			}
			first, second := filepath.Join(dir, "node1"), filepath.Join(dir, "node2")
			must(os.CopyFS(second+".old", os.DirFS(second)))
			nodes[1] = startNode(t, net, dir, 2, membersOf(3))
			elect(t, nodes[0], nodes[:2]...)
			appendTo(t, nodes[0], shared, "acked")
			file := filepath.Join(first, "raft", "wal", "0000000000000000-0000000000000000.wal")
			synced, err := os.ReadFile(file)
			must(err, nodes[0].Close(), nodes[1].Close(), os.RemoveAll(second), os.Rename(second+".old", second))
			if crash {
				must(os.WriteFile(file, synced, 0o600))
			}

			nodes[1], nodes[2] = startNode(t, net, dir, 2, membersOf(3)), startNode(t, net, dir, 3, membersOf(3))
			elect(t, nodes[2], nodes[1:]...)
			_, err = nodes[2].Head(t.Context())
			must(err)
			holder := startNode(t, net, dir, 1, membersOf(3))
			for holder.Err() == nil {
				if at, err := holder.Head(t.Context()); err == nil {
					t.Fatalf("the node answers a read at position %d", at)
				}
			}
			must(holder.Close())
			opt := raftlog.Options{Dir: first, Cluster: 7, ID: 1, Transport: net}
			_, again := raftlog.Open(t.Context(), opt)
			for _, err := range []error{holder.Err(), again} {
				if err == nil || !strings.Contains(err.Error(), "only copy of acknowledged writes") {
					t.Fatalf("the node stops with %v", err)
				}
			}

			must(nodes[1].Close(), nodes[2].Close(), raftlog.ForceNewCluster(t.Context(), opt, clusterspec.Member{}))
			got, err := startNode(t, net, dir, 1, nil).Tail(t.Context(), shared.Position, 1)
			if err != nil || len(got) != 1 || string(got[0].Records[0].Key) != "acked" {
				t.Errorf("the forced node has %v, %v", got, err)
			}
		})
	}
}
