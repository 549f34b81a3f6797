package embed

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/sirupsen/logrus"
	"github.com/sirupsen/logrus/hooks/test"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// TestRefoundedCluster: two of three nodes start empty and found a cluster with the old IDs.
// The survivor stays out of it, whichever side starts last, and can continue alone.
func TestRefoundedCluster(t *testing.T) {
	t.Parallel()
	configs := configsOf(shortDir(t))
	nodes := readyNodes(t, configs...)
	nodes[2].write(t, "old")
	closeNodes(t, nodes...)
	if err := errors.Join(os.RemoveAll(configs[0].DataDir), os.RemoveAll(configs[1].DataDir)); err != nil {
		t.Fatal(err)
	}
	empty := readyNodes(t, configs[:2]...)
	for range 10 {
		empty[0].write(t, "new")
	}

	survivor := startRefused(t, configs[2])
	closeNodes(t, empty...)
	for _, cfg := range configs[:2] {
		if err := startRefused(t, cfg).Close(); err != nil {
			t.Log(err) // it had no leader
		}
	}
	select {
	case <-survivor.Ready():
		t.Error("the survivor has joined the other cluster")
	default:
	}
	closeNodes(t, clusterNode{Server: survivor})

	configs[2].Cluster.ForceNewCluster = true
	logger, hook := test.NewNullLogger()
	configs[2].Logger = logrus.NewEntry(logger)
	forced, err := Start(t.Context(), configs[2])
	if err != nil {
		t.Fatal(err)
	}
	defer forced.Close()
	awaitReady(t, forced)
	awaitLine(t, hook, "restart kube-apiserver")
	got, err := clientOf(t, forced).Get(timeout(t), "", clientv3.WithPrefix())
	if err != nil || len(got.Kvs) != 1 || string(got.Kvs[0].Key) != "old" {
		t.Errorf("the survivor has %v, %v", got, err)
	}
}

// startRefused starts a node and waits until it reports a node with another history.
func startRefused(t *testing.T, cfg Config) *Server {
	t.Helper()
	logger, hook := test.NewNullLogger()
	cfg.Logger = logrus.NewEntry(logger)
	s, err := Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	for ctx := timeout(t); ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
		for _, e := range hook.AllEntries() {
			if err, ok := e.Data[logrus.ErrorKey].(error); ok && strings.Contains(err.Error(), "Nodes that started empty") {
				return s
			}
		}
	}
	t.Fatalf("%s does not report the other cluster", cfg.Name)
	return nil
}

// TestReplacedNodeRestarts: a replaced node starts with the settings that its predecessor had.
func TestReplacedNodeRestarts(t *testing.T) {
	t.Parallel()
	dir := shortDir(t)
	configs := configsOf(dir)
	nodes := readyNodes(t, configs...)
	status, err := nodes[2].client.Status(timeout(t), configs[2].ListenClientURLs[0])
	if err != nil {
		t.Fatal(err)
	}
	closeNodes(t, nodes[2])
	nodes[0].write(t, "k")
	if _, err := nodes[0].client.MemberRemove(timeout(t), status.Header.MemberId); err != nil {
		t.Fatal(err)
	}
	if _, err := nodes[0].client.MemberAdd(timeout(t), []string{"unix://" + dir + "/p3"}); err != nil {
		t.Fatal(err)
	}
	if err := os.RemoveAll(configs[2].DataDir); err != nil {
		t.Fatal(err)
	}
	closeNodes(t, readyNodes(t, nodeConfig(dir, 3, ClusterStateExisting, 1, 2, 3))...)

	again := readyNodes(t, configs[2])[0]
	if got, err := again.client.Get(timeout(t), "k"); err != nil || got.Count != 1 {
		t.Errorf("%v, %v", got, err)
	}
	closeNodes(t, again, nodes[0], nodes[1])
}
