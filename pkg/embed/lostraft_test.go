package embed

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/sirupsen/logrus"
	"github.com/sirupsen/logrus/hooks/test"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/pkg/datadir"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// onlyListening is cfg without --initial-cluster.
func onlyListening(cfg Config, dir string, i int) Config {
	cfg.Cluster.InitialCluster, cfg.Cluster.InitialClusterState = "", ClusterStateNew
	cfg.Cluster.ListenPeerURLs = []string{fmt.Sprintf("unix://%s/p%d", dir, i)}
	return cfg
}

// endsWith runs a server that must fail, at its start or later, and returns the error.
func endsWith(t *testing.T, cfg Config, want string) error {
	t.Helper()
	logger, _ := test.NewNullLogger()
	cfg.Logger = logrus.NewEntry(logger)
	s, err := Start(t.Context(), cfg)
	if err == nil {
		select {
		case <-s.Done():
		case <-timeout(t).Done():
		}
		err = s.Close()
	}
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Fatalf("%s ends with %v, want %q", cfg.Name, err, want)
	}
	return err
}

// replaceThird follows "Replace the damaged node" for node 3, which has this ID.
func replaceThird(t *testing.T, dir string, through clusterNode, id uint64) clusterNode {
	t.Helper()
	cfg := nodeConfig(dir, 3, ClusterStateExisting, 1, 2, 3)
	through.write(t, "there is a leader")
	_, err := through.client.MemberRemove(timeout(t), id)
	noError(t, err)
	noError(t, os.Rename(cfg.DataDir, cfg.DataDir+".damaged"))
	_, err = through.client.MemberAdd(timeout(t), []string{"unix://" + dir + "/p3"})
	noError(t, err)
	return readyNodes(t, cfg)[0]
}

// problems returns what keelson check finds in dir.
func problems(t *testing.T, dir string) string {
	t.Helper()
	report, err := datadir.Place(dir).Check(t.Context(), func(int64, int64) {})
	noError(t, err)
	if report.Count() == 0 {
		return ""
	}
	return fmt.Sprintf("%+v", report)
}

// TestLostRaftDirectory: a node's database is not served without its Raft log. The node works
// again with the log put back, or after it is replaced.
func TestLostRaftDirectory(t *testing.T) {
	t.Parallel()
	dir := shortDir(t)
	configs := configsOf(dir)
	nodes := readyNodes(t, configs...)
	nodes[2].write(t, "k")
	id := nodes[2].backend.memberID
	closeNodes(t, nodes[2])
	raft := filepath.Join(configs[2].DataDir, "raft")
	noError(t, os.Rename(raft, dir+"/raft"))

	single := configs[2]
	single.Cluster = ClusterConfig{}
	for _, cfg := range []Config{configs[2], onlyListening(configs[2], dir, 3), single} {
		_ = endsWith(t, cfg, "put the directory raft back")
	}
	if found := problems(t, single.DataDir); !strings.Contains(found, "belongs to a cluster") {
		t.Errorf("check finds %q", found)
	}

	noError(t, os.Rename(dir+"/raft", raft))
	back := readyNodes(t, configs[2])[0]
	back.hasAll(t, 3, "k")
	closeNodes(t, back)
	noError(t, os.RemoveAll(raft))
	replaced := replaceThird(t, dir, nodes[0], id)
	replaced.hasAll(t, 3, "k")

	// Without its database the directory is free again.
	closeNodes(t, replaced)
	files, _ := filepath.Glob(filepath.Join(single.DataDir, "keelson.db*"))
	for _, file := range append(files, raft) {
		noError(t, os.RemoveAll(file))
	}
	for range 2 {
		closeNodes(t, startNode(t, single))
	}
}

// TestEmptyFounder: a node that has lost its disk is refused if it can ask the others. If its
// settings name no others, it stops when they call, and stays down until it is replaced.
func TestEmptyFounder(t *testing.T) {
	t.Parallel()
	dir := shortDir(t)
	configs := configsOf(dir)
	nodes := readyNodes(t, configs...)
	for _, n := range nodes { // each has applied that node 3 was up
		n.write(t, "k")
	}
	id := nodes[2].backend.memberID
	closeNodes(t, nodes[2])
	noError(t, os.RemoveAll(configs[2].DataDir))
	refusedStart(t, configs[2], "remove the member and add it again")

	single, _ := start(t, Config{DataDir: configs[2].DataDir, ListenClientURLs: []string{"unix://" + dir + "/single.sock"}})
	putSome(t, clientOf(t, single), "restored")
	noError(t, single.Close())
	refusedStart(t, configs[2], "has a separate store")
	noError(t, os.RemoveAll(configs[2].DataDir))

	closeNodes(t, nodes[:2]...)
	cfg := onlyListening(configs[2], dir, 3)
	logger, _ := test.NewNullLogger()
	cfg.Logger = logrus.NewEntry(logger)
	empty, err := Start(t.Context(), cfg)
	noError(t, err)
	defer empty.Close()
	awaitReady(t, empty)
	clusterNode{empty, clientOf(t, empty)}.write(t, "astray")
	nodes = readyNodes(t, configs[:2]...)
	select {
	case <-empty.Done():
	case <-timeout(t).Done():
		t.Fatal("the empty node keeps running")
	}
	if err := empty.Close(); !errors.Is(err, ErrConfig) {
		t.Errorf("the empty node stops with %v", err)
	}
	refusal := refusedStart(t, cfg, "Replace the damaged node")

	// Kept on purpose, the new cluster is established: the others no longer stop it.
	noError(t, os.Remove(regexp.MustCompile(`delete (\S+)\. To`).FindStringSubmatch(refusal)[1]))
	s, hook := start(t, cfg)
	awaitLine(t, hook, "keeps serving it")
	testaid.Eventually(t, "the status shows the rival", func() bool {
		report, _ := s.reporter.Report(t.Context(), true, "")
		return strings.Contains(string(report), "counts it as a member")
	})
	kept := clusterNode{s, clientOf(t, s)}
	kept.hasAll(t, 1, "astray")
	closeNodes(t, kept)

	replaceThird(t, dir, nodes[0], id).hasAll(t, 3, "k")
}

// TestJoinAdvice: a node that was to join, but began its own cluster, and one that was
// removed, both join with an empty data directory.
func TestJoinAdvice(t *testing.T) {
	t.Parallel()
	dir := shortDir(t)
	s, hook := start(t, nodeConfig(dir, 1, ClusterStateNew, 1))
	first, second := clusterNode{s, clientOf(t, s)}, nodeConfig(dir, 2, ClusterStateExisting, 1, 2)
	awaitReady(t, s)
	first.write(t, "k")

	// The stray does not stop the first node, young as that is.
	stray := startNode(t, nodeConfig(dir, 2, ClusterStateNew, 1, 2))
	awaitLine(t, hook, "keeps serving it")
	closeNodes(t, stray)
	for range 2 {
		added, err := first.client.MemberAddAsLearner(timeout(t), []string{"unix://" + dir + "/p2"})
		noError(t, err)
		noError(t, os.RemoveAll(second.DataDir))
		joined := readyNodes(t, second)[0]
		if got, err := clientOf(t, joined.Server).Get(timeout(t), "k", clientv3.WithSerializable()); err != nil || got.Count != 1 {
			t.Fatalf("%v, %v", got, err)
		}
		_, err = first.client.MemberRemove(timeout(t), added.Member.ID)
		noError(t, err)
		if err := joined.Wait(); !errors.Is(err, raftlog.ErrRemoved) {
			t.Fatalf("the removed node ends with %v", err)
		}
	}
}

// TestForceKeepsRevisions: forcing compacts nothing, so earlier versions can still be read.
func TestForceKeepsRevisions(t *testing.T) {
	t.Parallel()
	configs := configsOf(shortDir(t))
	nodes := readyNodes(t, configs...)
	nodes[2].write(t, "k")
	deleted, err := nodes[2].client.Delete(timeout(t), "k")
	noError(t, err)
	closeNodes(t, nodes...)
	got, err := readyNodes(t, forced(configs[2]))[0].client.Get(timeout(t), "k", clientv3.WithRev(deleted.Header.Revision-1))
	if err != nil || got.Count != 1 || got.Header.Revision != deleted.Header.Revision {
		t.Errorf("the version before the deletion at revision %d: %v, %v", deleted.Header.Revision, got, err)
	}
}

// TestCheckRaftLog: check notices the Raft log of another cluster, and a truncated one. A
// start logs the truncation.
func TestCheckRaftLog(t *testing.T) {
	t.Parallel()
	var configs []Config
	for range 2 {
		cfg := nodeConfig(shortDir(t), 1, ClusterStateNew, 1)
		n := readyNodes(t, cfg)[0]
		n.write(t, "k")
		closeNodes(t, n)
		configs = append(configs, cfg)
	}
	own, other := configs[0].DataDir, configs[1].DataDir
	if found := problems(t, own); found != "" {
		t.Fatalf("check finds %s", found)
	}
	noError(t, os.RemoveAll(other+"/raft"))
	noError(t, os.CopyFS(other+"/raft", os.DirFS(own+"/raft")))
	if found := problems(t, other); !strings.Contains(found, "comes from another cluster") {
		t.Errorf("with another Raft log check finds %q", found)
	}

	file := own + "/raft/wal/0000000000000000-0000000000000000.wal"
	data, err := os.ReadFile(file)
	noError(t, err)
	used := (len(strings.TrimRight(string(data), "\x00")) + 7) / 8 * 8 // the records are whole, so the node can start
	noError(t, os.Truncate(file, int64(used)))
	if found := problems(t, own); !strings.Contains(found, "has been truncated") {
		t.Errorf("with a truncated Raft log check finds %q", found)
	}
	s, hook := start(t, configs[0])
	awaitLine(t, hook, "has been truncated")
	awaitReady(t, s)
	noError(t, s.Close())
	if found := problems(t, own); found != "" {
		t.Errorf("after a start check finds %s", found)
	}
}

// TestNotReadyWithOtherData: a node that fails its initial corruption check was never ready.
func TestNotReadyWithOtherData(t *testing.T) {
	t.Parallel()
	configs := configsOf(shortDir(t))
	nodes := readyNodes(t, configs...)
	nodes[0].write(t, "k")
	sameHash(timeout(t), t, nodes)
	closeNodes(t, nodes...)
	changeBehind(t, configs[2].DataDir)
	for i := range configs {
		configs[i].Cluster.InitialCorruptCheck = true
	}
	readyNodes(t, configs[:2]...)
	logger, _ := test.NewNullLogger()
	configs[2].Logger = logrus.NewEntry(logger)
	s, err := Start(t.Context(), configs[2])
	noError(t, err)
	defer s.Close()
	select {
	case <-s.Done():
	case <-s.Ready():
	case <-timeout(t).Done():
		t.Fatal("the node keeps running")
	}
	select {
	case <-s.Ready():
		t.Error("the node was ready")
	default:
	}
}
