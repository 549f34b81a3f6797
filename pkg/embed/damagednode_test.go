package embed

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
)

// ranAlone leaves key k in the database of node 1 but not in its Raft log, so that every node
// that joins needs a snapshot.
func ranAlone(t *testing.T, dir string) Config {
	t.Helper()
	cfg := nodeConfig(dir, 1, "")
	cfg.Cluster = ClusterConfig{}
	alone := startNode(t, cfg)
	alone.write(t, "k")
	closeNodes(t, alone)
	return nodeConfig(dir, 1, ClusterStateNew, 1)
}

func addLearner(t *testing.T, through clusterNode, dir string, i int) (id uint64) {
	t.Helper()
	added, err := through.client.MemberAddAsLearner(timeout(t), []string{fmt.Sprintf("unix://%s/p%d", dir, i)})
	noError(t, err)
	return added.Member.ID
}

// TestDamagedOnlyNode: a cluster of one raises the alarm, which can be disarmed once the damaged
// value is gone.
func TestDamagedOnlyNode(t *testing.T) {
	t.Parallel()
	cfg, ctx := ranAlone(t, shortDir(t)), timeout(t)
	damageValue(t, cfg.DataDir, "k")
	cfg.Cluster.CorruptCheckTime = 50 * time.Millisecond
	node := startNode(t, cfg)
	awaitCorrupt(ctx, t, node, node)
	if _, err := node.client.Put(ctx, "other", "v"); !errors.Is(err, rpctypes.ErrCorrupt) {
		t.Errorf("Put with damaged data: %v", err)
	}
	closeNodes(t, node)

	cfg.Cluster.CorruptCheckTime = 0
	node = readyNodes(t, cfg)[0]
	_, err := node.client.AlarmDisarm(ctx, &clientv3.AlarmMember{})
	noError(t, err)
	node.write(t, "other")
}

// TestDamagedLeaderPauses: without another voter, the leader does not send its damaged database
// again at once. The advised overwrite and compaction let the learner catch up.
func TestDamagedLeaderPauses(t *testing.T) {
	t.Parallel()
	dir, ctx := shortDir(t), timeout(t)
	cfg := ranAlone(t, dir)
	damageValue(t, cfg.DataDir, "k")
	s, hook := start(t, cfg)
	awaitReady(t, s)
	leader := clusterNode{s, clientOf(t, s)}
	addLearner(t, leader, dir, 2)
	began := time.Now()
	learner, _ := start(t, nodeConfig(dir, 2, ClusterStateExisting, 1, 2))
	awaitLog(t, hook, "the snapshot for the node is damaged", 1)
	testaid.Eventually(t, "the leader counts its damaged value", func() bool { return s.backend.newest().store.DamagedValues() == 1 })
	for range 50 { // many heartbeats, each of which could start a transfer
		leader.write(t, "other")
	}
	if sent := countLog(hook, `msg="sending a snapshot"`); sent > 1+int(time.Since(began)/(10*time.Second)) {
		t.Errorf("%d snapshots were sent in %v", sent, time.Since(began))
	}

	put, err := leader.client.Put(ctx, "k", "new")
	noError(t, err)
	_, err = leader.client.Compact(ctx, put.Header.Revision, clientv3.WithCompactPhysical())
	noError(t, err)
	closeNodes(t, leader)
	readyNodes(t, cfg)
	awaitReady(t, learner)
}

// TestDamagedLeaderHandsOver: a new node gets its data from the undamaged voter.
func TestDamagedLeaderHandsOver(t *testing.T) {
	t.Parallel()
	dir, ctx := shortDir(t), timeout(t)
	cfg := ranAlone(t, dir)
	first := readyNodes(t, cfg)[0]
	id := addLearner(t, first, dir, 2)
	second := readyNodes(t, nodeConfig(dir, 2, ClusterStateExisting, 1, 2))[0]
	testaid.Eventually(t, "the learner is promoted", func() bool {
		_, err := first.client.MemberPromote(ctx, id)
		return err == nil || errors.Is(err, rpctypes.ErrMemberNotLearner)
	})
	closeNodes(t, first)
	damageValue(t, cfg.DataDir, "k")
	first = readyNodes(t, cfg)[0]
	addLearner(t, first, dir, 3)
	testaid.Eventually(t, "the damaged node leads", func() bool {
		_, _ = second.client.MoveLeader(ctx, first.backend.memberID)
		return raftOf(first.Server).Status().Leads
	})
	third := readyNodes(t, nodeConfig(dir, 3, ClusterStateExisting, 1, 2, 3))[0]
	if got, err := third.client.Get(ctx, "k", clientv3.WithSerializable()); err != nil || len(got.Kvs) != 1 || string(got.Kvs[0].Value) != "v" {
		t.Errorf("the new node has %v, %v", got, err)
	}
}
