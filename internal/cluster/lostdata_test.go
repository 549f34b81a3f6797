package cluster_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/health/probe"
	"github.com/keelson-io/keelson/internal/snapshot/remote"
	"github.com/keelson-io/keelson/internal/storage/datadir"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/embedtest"
	"github.com/keelson-io/keelson/internal/testaid/etcdtest"
	"github.com/keelson-io/keelson/internal/testaid/nodetest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/embed"
)

// TestClusterRefusesEmptyMember: a node whose data is gone must not take part
// as the one that it was.
func TestClusterRefusesEmptyMember(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	nodes := embedtest.StartAll(t, embedtest.Configs(dir, 3)...)
	embedtest.Leader(t, nodes...)
	etcdtest.AwaitNames(t.Context(), t, nodes[0].Client(), 3)
	if err := nodes[2].Close(); err != nil {
		t.Fatalf("Close: %v", err)
	}
	if err := os.RemoveAll(filepath.Join(dir, "n3")); err != nil {
		t.Fatal(err)
	}
	for _, cfg := range []embed.Config{embedtest.Config(dir, 3, 1, 2, 3), embedtest.Joining(dir, 3, 1, 2, 3)} {
		err := embedtest.New(t, cfg).Launch(t.Context())
		if !errors.Is(err, embed.ErrConfig) || !strings.Contains(err.Error(), "has been up before") {
			t.Errorf("start with %s and without its data: %v", cfg.Cluster.InitialClusterState, err)
		}
	}
	// As in a restored or grown cluster, the flags yield other IDs than the members have.
	cfg := embedtest.Config(dir, 3, 1, 2, 3)
	cfg.Cluster.InitialClusterToken = "another"
	refusedStart(t, cfg, "has been up before")
}

// TestCheckNotesLostIncarnation: the note names the file, and replacing the node clears it.
func TestCheckNotesLostIncarnation(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	dir := testaid.ShortDir(t)
	configs := embedtest.Configs(dir, 3)
	nodes := embedtest.StartAll(t, configs...)
	awaitMet(t, configs...)
	id := nodes[2].ID
	nodetest.CloseNodes(t, nodes[2])
	file := filepath.Join(configs[2].DataDir, "raft", fmt.Sprintf("incarnation-%x", id))
	testaid.Must(t, os.Remove(file))
	if got := notes(t, configs[2].DataDir); !strings.Contains(got, file+" is missing") {
		t.Errorf("check notes %q", got)
	}
	nodetest.CloseNodes(t, replaceThird(t, dir, nodes[0], id))
	if got := notes(t, configs[2].DataDir); strings.Contains(got, "incarnation") {
		t.Errorf("after the replacement check notes %q", got)
	}
}

// awaitMet waits until each node has recorded the incarnations of all of them.
func awaitMet(t *testing.T, configs ...embed.Config) (files []string) {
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
func restoreEmpty(t *testing.T, cfg embed.Config) {
	t.Helper()
	target, err := datadir.Place(cfg.DataDir).Target(&driver.Config{Name: cfg.Name, Cluster: cfg.NodeConfig()}, false)
	testaid.Must(t, err)
	restore, err := target.Begin(t.Context())
	testaid.Must(t, err)
	testaid.Must(t, restore.Finish(t.Context(), eventlog.Head{}))
}

// stopsOnMeeting starts a node that has lost its data, and then one that knew it. The first
// must stop without having been ready. The second is returned.
func stopsOnMeeting(t *testing.T, lost, witness embed.Config) *embedtest.Node {
	t.Helper()
	s := embedtest.New(t, lost)
	testaid.Must(t, s.Launch(t.Context()))
	defer s.Close()
	other := embedtest.Start(t, witness)
	select {
	case <-s.Done():
	case <-s.Ready():
		t.Fatal("the node that has lost its data is ready")
	case <-testaid.Context(t).Done():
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
			dir := testaid.ShortDir(t)
			configs := embedtest.Configs(dir, 3)
			reset := func(cfg embed.Config) {
				testaid.Must(t, os.RemoveAll(cfg.DataDir))
				if kind == "restored again" {
					restoreEmpty(t, cfg)
				}
			}
			for _, cfg := range configs {
				reset(cfg)
			}
			nodes := embedtest.StartAll(t, configs...)
			if files := awaitMet(t, configs...); kind == "upgraded and emptied" { // older versions write no incarnations
				nodetest.CloseNodes(t, nodes...)
				for _, file := range files {
					testaid.Must(t, os.Remove(file))
				}
				nodes = embedtest.StartAll(t, configs...)
				awaitMet(t, configs...)
			}
			id := nodes[2].ID
			nodetest.CloseNodes(t, nodes[1])
			write(t, nodes[0], "acked")
			nodetest.CloseNodes(t, nodes[0], nodes[2])
			reset(configs[2])

			lagging := stopsOnMeeting(t, configs[2], configs[1])
			first := embedtest.StartAll(t, configs[0])[0]
			lagging.AwaitReady()
			got, err := replaceThird(t, dir, first, id).Client().Get(testaid.Context(t), "acked")
			if err != nil || got.Count != 1 {
				t.Errorf("the acknowledged write: %v, %v", got, err)
			}
		})
	}
}

// TestEmptiedDuringFirstStart: a node that has met nobody may start empty again. Once it has
// met a peer it may not, and a cluster that was never ready begins again on all nodes.
func TestEmptiedDuringFirstStart(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	dir := testaid.ShortDir(t)
	var configs []embed.Config
	for i := range 3 {
		configs = append(configs, embedtest.Config(dir, i+1, 1, 2, 3, 4, 5))
	}
	nodetest.CloseNodes(t, embedtest.Start(t, configs[0]))
	testaid.Must(t, os.RemoveAll(configs[0].DataDir))
	nodes := []*embedtest.Node{embedtest.Start(t, configs[0]), embedtest.Start(t, configs[1])}
	awaitMet(t, configs[:2]...)
	nodetest.CloseNodes(t, nodes...)

	testaid.Must(t, os.RemoveAll(configs[0].DataDir))
	nodetest.CloseNodes(t, stopsOnMeeting(t, configs[0], configs[1]))
	for _, cfg := range configs {
		testaid.Must(t, os.RemoveAll(cfg.DataDir))
	}
	write(t, embedtest.StartAll(t, configs...)[0], "k")
}

// TestLostIncarnationFile: a node that has lost nothing else stays a member.
func TestLostIncarnationFile(t *testing.T) {
	t.Parallel()
	configs := embedtest.Configs(testaid.ShortDir(t), 3)
	nodes := embedtest.StartAll(t, configs...)
	awaitMet(t, configs...)
	file := filepath.Join(configs[0].DataDir, "raft", fmt.Sprintf("incarnation-%x", nodes[0].ID))
	nodetest.CloseNodes(t, nodes[0])
	testaid.Must(t, os.Remove(file))
	s := embedtest.Start(t, configs[0])
	s.AwaitReady()
	for _, e := range s.Log.AllEntries() {
		if strings.Contains(fmt.Sprint(e.Data[logrus.ErrorKey]), file+" is missing") {
			return
		}
	}
	t.Error("no warning names the file")
}

// onlyListening is cfg without --initial-cluster.
func onlyListening(cfg embed.Config, dir string, i int) embed.Config {
	cfg.Cluster.InitialCluster, cfg.Cluster.InitialClusterState = "", embed.ClusterStateNew
	cfg.Cluster.ListenPeerURLs = []string{fmt.Sprintf("unix://%s/p%d", dir, i)}
	return cfg
}

// endsWith runs a server that must fail, at its start or later, and returns the error.
func endsWith(t *testing.T, cfg embed.Config, want string) error {
	t.Helper()
	s := embedtest.New(t, cfg)
	err := s.Launch(t.Context())
	if err == nil {
		select {
		case <-s.Done():
		case <-testaid.Context(t).Done():
		}
		err = s.Close()
	}
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Fatalf("%s ends with %v, want %q", cfg.Name, err, want)
	}
	return err
}

// replaceThird follows "Replace the damaged node" for node 3, which has this ID.
func replaceThird(t *testing.T, dir string, through *embedtest.Node, id uint64) *embedtest.Node {
	t.Helper()
	cfg := embedtest.Joining(dir, 3, 1, 2, 3)
	write(t, through, "there is a leader")
	_, err := through.Client().MemberRemove(testaid.Context(t), id)
	testaid.Must(t, err)
	testaid.Must(t, os.Rename(cfg.DataDir, cfg.DataDir+".damaged"))
	_, err = through.Client().MemberAdd(testaid.Context(t), []string{"unix://" + dir + "/p3"})
	testaid.Must(t, err)
	return embedtest.StartAll(t, cfg)[0]
}

// TestLostRaftDirectory: a node's database is not served without its Raft log. The node works
// again with the log put back, or after it is replaced.
func TestLostRaftDirectory(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	configs := embedtest.Configs(dir, 3)
	nodes := embedtest.StartAll(t, configs...)
	write(t, nodes[2], "k")
	id := nodes[2].ID
	nodetest.CloseNodes(t, nodes[2])
	raft := filepath.Join(configs[2].DataDir, "raft")
	testaid.Must(t, os.Rename(raft, dir+"/raft"))

	single := configs[2]
	single.Cluster = embed.ClusterConfig{}
	for _, cfg := range []embed.Config{configs[2], onlyListening(configs[2], dir, 3), single} {
		_ = endsWith(t, cfg, "put the directory raft back")
	}
	if found := problems(t, single.DataDir); !strings.Contains(found, "belongs to a cluster") {
		t.Errorf("check finds %q", found)
	}

	testaid.Must(t, os.Rename(dir+"/raft", raft))
	back := embedtest.StartAll(t, configs[2])[0]
	hasAll(t, back, 3, "k")
	nodetest.CloseNodes(t, back)
	testaid.Must(t, os.RemoveAll(raft))
	replaced := replaceThird(t, dir, nodes[0], id)
	hasAll(t, replaced, 3, "k")

	// Without its database the directory is free again.
	nodetest.CloseNodes(t, replaced)
	files, _ := filepath.Glob(filepath.Join(single.DataDir, "keelson.db*"))
	for _, file := range append(files, raft) {
		testaid.Must(t, os.RemoveAll(file))
	}
	for range 2 {
		nodetest.CloseNodes(t, embedtest.Start(t, single))
	}
}

// TestEmptyFounder: a node that has lost its disk is refused if it can ask the others. If its
// settings name no others, it stops when they call, and stays down until it is replaced.
func TestEmptyFounder(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	dir := testaid.ShortDir(t)
	configs := embedtest.Configs(dir, 3)
	nodes := embedtest.StartAll(t, configs...)
	for _, n := range nodes { // each has applied that node 3 was up
		write(t, n, "k")
	}
	id := nodes[2].ID
	nodetest.CloseNodes(t, nodes[2])
	testaid.Must(t, os.RemoveAll(configs[2].DataDir))
	refusedStart(t, configs[2], "remove the member and add it again")

	single := embedtest.Start(t, embed.Config{DataDir: configs[2].DataDir, ListenClientURLs: []string{"unix://" + dir + "/single.sock"}})
	etcdtest.PutSome(t, single.Client(), "restored")
	testaid.Must(t, single.Close())
	refusedStart(t, configs[2], "has a separate store")
	testaid.Must(t, os.RemoveAll(configs[2].DataDir))

	nodetest.CloseNodes(t, nodes[:2]...)
	cfg := onlyListening(configs[2], dir, 3)
	empty := embedtest.New(t, cfg)
	testaid.Must(t, empty.Launch(t.Context()))
	defer empty.Close()
	empty.AwaitReady()
	write(t, empty, "astray")
	nodes = embedtest.StartAll(t, configs[:2]...)
	select {
	case <-empty.Done():
	case <-testaid.Context(t).Done():
		t.Fatal("the empty node keeps running")
	}
	if err := empty.Close(); !errors.Is(err, embed.ErrConfig) {
		t.Errorf("the empty node stops with %v", err)
	}
	refusal := refusedStart(t, cfg, "Replace the damaged node")

	// Kept on purpose, the new cluster is established: the others no longer stop it.
	testaid.Must(t, os.Remove(regexp.MustCompile(`delete (\S+)\. To`).FindStringSubmatch(refusal)[1]))
	s := embedtest.Start(t, cfg)
	testaid.AwaitLine(t, s.Log, "keeps serving it")
	testaid.Eventually(t, "the status shows the rival", func() bool {
		report, err := (&probe.Prober{Config: remote.Config{Endpoints: s.Endpoints()}, Timeout: 30 * time.Second}).Report(t.Context())
		return err == nil && strings.Contains(report.Text(), "counts it as a member")
	})
	kept := s
	hasAll(t, kept, 1, "astray")
	nodetest.CloseNodes(t, kept)

	hasAll(t, replaceThird(t, dir, nodes[0], id), 3, "k")
}
