package embed

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sirupsen/logrus"
	"github.com/sirupsen/logrus/hooks/test"

	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/pkg/datadir"
	"github.com/keelson-io/keelson/pkg/eventlog"
)

// awaitMet waits until each node has recorded the incarnations of all of them.
func awaitMet(t *testing.T, configs ...Config) (files []string) {
	t.Helper()
	testaid.Eventually(t, "the nodes to record each other", func() bool {
		files = nil
		for _, cfg := range configs {
			found, _ := filepath.Glob(filepath.Join(cfg.DataDir, "raft", "incarnation-*"))
			for _, file := range found {
				if filepath.Ext(file) == "" { // not a temporary file
					files = append(files, file)
				}
			}
		}
		return len(files) == len(configs)*len(configs)
	})
	return files
}

// restoreEmpty restores a snapshot without keys for the node of cfg.
func restoreEmpty(t *testing.T, cfg Config) {
	t.Helper()
	target, err := datadir.Place(cfg.DataDir).Target(&driver.Config{Name: cfg.Name, Cluster: cfg.Cluster}, false)
	noError(t, err)
	restore, err := target.Begin(t.Context())
	noError(t, err)
	noError(t, restore.Finish(t.Context(), eventlog.Head{}))
}

// stopsOnMeeting starts a node that has lost its data, and then one that knew it. The first
// must stop without having been ready. The second is returned.
func stopsOnMeeting(t *testing.T, lost, witness Config) clusterNode {
	t.Helper()
	logger, _ := test.NewNullLogger()
	lost.Logger = logrus.NewEntry(logger)
	s, err := Start(t.Context(), lost)
	noError(t, err)
	defer s.Close()
	other := startNode(t, witness)
	select {
	case <-s.Done():
	case <-s.Ready():
		t.Fatal("the node that has lost its data is ready")
	case <-timeout(t).Done():
		t.Fatal("the node that has lost its data keeps running")
	}
	if err := s.Close(); err == nil || !strings.Contains(err.Error(), "has been up before") {
		t.Fatalf("the node stops with %v", err)
	} else if !strings.Contains(err.Error(), "restore the backup on all of them") {
		t.Fatalf("the error does not mention an incomplete restore: %v", err)
	}
	_ = endsWith(t, lost, "has stopped for good")
	return other
}

// TestLostStateDoesNotVote: a node that has lost its Raft state starts first, and then a node
// that lacks a write. They elect no leader, and the write survives the node's replacement.
func TestLostStateDoesNotVote(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"emptied", "upgraded and emptied", "restored again"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			dir := shortDir(t)
			configs := configsOf(dir)
			reset := func(cfg Config) {
				noError(t, os.RemoveAll(cfg.DataDir))
				if kind == "restored again" {
					restoreEmpty(t, cfg)
				}
			}
			for _, cfg := range configs {
				reset(cfg)
			}
			nodes := readyNodes(t, configs...)
			if files := awaitMet(t, configs...); kind == "upgraded and emptied" { // older versions write no incarnations
				closeNodes(t, nodes...)
				for _, file := range files {
					noError(t, os.Remove(file))
				}
				nodes = readyNodes(t, configs...)
				awaitMet(t, configs...)
			}
			id := nodes[2].backend.memberID
			closeNodes(t, nodes[1])
			nodes[0].write(t, "acked")
			closeNodes(t, nodes[0], nodes[2])
			reset(configs[2])

			lagging := stopsOnMeeting(t, configs[2], configs[1])
			first := readyNodes(t, configs[0])[0]
			awaitReady(t, lagging.Server)
			got, err := replaceThird(t, dir, first, id).client.Get(timeout(t), "acked")
			if err != nil || got.Count != 1 {
				t.Errorf("the acknowledged write: %v, %v", got, err)
			}
		})
	}
}

// TestEmptiedDuringFirstStart: a node that has met nobody may start empty again. Once it has
// met a peer it may not, and a cluster that was never ready begins again on all nodes.
func TestEmptiedDuringFirstStart(t *testing.T) {
	t.Parallel()
	dir := shortDir(t)
	var configs []Config
	for i := range 3 {
		configs = append(configs, nodeConfig(dir, i+1, ClusterStateNew, 1, 2, 3, 4, 5))
	}
	closeNodes(t, startNode(t, configs[0]))
	noError(t, os.RemoveAll(configs[0].DataDir))
	nodes := []clusterNode{startNode(t, configs[0]), startNode(t, configs[1])}
	awaitMet(t, configs[:2]...)
	closeNodes(t, nodes...)

	noError(t, os.RemoveAll(configs[0].DataDir))
	closeNodes(t, stopsOnMeeting(t, configs[0], configs[1]))
	for _, cfg := range configs {
		noError(t, os.RemoveAll(cfg.DataDir))
	}
	readyNodes(t, configs...)[0].write(t, "k")
}
