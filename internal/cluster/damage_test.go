package cluster_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sirupsen/logrus"
	"github.com/sirupsen/logrus/hooks/test"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/nodetest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/drivers/sqlite"
	"github.com/keelson-io/keelson/pkg/embed"
)

// TestClusterFindsDifference: a node whose database has got something else than
// the others have is found, and nobody serves until that is settled.
func TestClusterFindsDifference(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	dir := testaid.ShortDir(t)
	nodes := startNodes(t, dir)
	_, follower := leaderAmong(t, nodes)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	if _, err := follower.client.Put(ctx, "k", "1"); err != nil {
		t.Fatalf("Put: %v", err)
	}
	sameHash(ctx, t, nodes)
	root := withUsers(ctx, t, follower) // the nodes ask each other as nobody
	for _, n := range nodes {
		if err := n.Close(); err != nil {
			t.Fatalf("Close: %v", err)
		}
	}
	changeBehind(t, filepath.Join(dir, "n2"))
	restart := func(i int) {
		cfg := nodeConfig(dir, i+1, embed.ClusterStateNew, 1, 2, 3)
		cfg.Cluster.CorruptCheckTime = 50 * time.Millisecond
		nodes[i] = startNode(t, cfg)
	}
	restart(0)
	restart(2)
	leaderAmong(t, []clusterNode{nodes[0], nodes[2]}) // of two that differ the leader counts
	restart(1)
	leader, _ := leaderAmong(t, nodes)
	leader.client = root(leader)
	if _, err := leader.client.Put(ctx, "k", "2"); err != nil && !errors.Is(err, rpctypes.ErrCorrupt) { // it may be found already
		t.Fatalf("Put: %v", err)
	}
	awaitCorrupt(ctx, t, leader, nodes[1])
	if _, err := leader.client.Put(ctx, "k", "3"); !errors.Is(err, rpctypes.ErrCorrupt) {
		t.Errorf("Put with data that differs: %v", err)
	}
}

// withUsers turns authentication on, and returns what gives a client of root.
func withUsers(ctx context.Context, t *testing.T, n clusterNode) func(clusterNode) *clientv3.Client {
	t.Helper()
	for _, step := range []func() error{
		func() error { _, err := n.client.UserAdd(ctx, "root", "secret"); return err },
		func() error { _, err := n.client.UserGrantRole(ctx, "root", "root"); return err },
		func() error { _, err := n.client.AuthEnable(ctx); return err },
	} {
		err := step()
		for errors.Is(err, rpctypes.ErrTimeoutDueToLeaderFail) || errors.Is(err, rpctypes.ErrNoLeader) { // a busy machine may lose its leader: it may be done
			err = step()
		}
		if err != nil && !errors.Is(err, rpctypes.ErrUserAlreadyExist) {
			t.Fatal(err)
		}
	}
	return func(n clusterNode) *clientv3.Client {
		c, err := clientv3.New(clientv3.Config{Endpoints: n.Endpoints(), Logger: zap.NewNop(), Username: "root", Password: "secret"})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		return c
	}
}

// TestClusterUncompared: that a node is not there to be compared is logged and
// counted.
func TestClusterUncompared(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	var nodes []clusterNode
	var hooks []*test.Hook
	for i := 1; i <= 3; i++ {
		cfg := nodeConfig(dir, i, embed.ClusterStateNew, 1, 2, 3)
		cfg.Cluster.CorruptCheckTime = 50 * time.Millisecond
		s, hook := start(t, cfg)
		nodes, hooks = append(nodes, clusterNode{s, clientOf(t, s)}), append(hooks, hook)
	}
	leader, follower := leaderAmong(t, nodes)
	if err := follower.Close(); err != nil {
		t.Fatal(err)
	}
	hook := hooks[slices.Index(nodes, leader)]
	hook.Reset()
	testaid.AwaitLog(t, hook, "the node's data could not be compared", 1)
	if n := nodeMetrics(t, leader)["keelson_uncompared_nodes_total"]; n == 0 {
		t.Error("it is not counted")
	}
}

// awaitCorrupt waits until other, and nobody else, has the alarm CORRUPT.
func awaitCorrupt(ctx context.Context, t *testing.T, n, other clusterNode) {
	t.Helper()
	var alarms []string
	for len(alarms) == 0 {
		list, err := n.client.AlarmList(ctx)
		if err != nil {
			t.Fatalf("AlarmList: %v", err)
		}
		for _, a := range list.Alarms {
			alarms = append(alarms, fmt.Sprintf("%x %v", a.MemberID, a.Alarm))
		}
	}
	if want := fmt.Sprintf("%x CORRUPT", other.id); len(alarms) != 1 || alarms[0] != want {
		t.Errorf("alarms %q, want %q", alarms, want)
	}
}

// TestLearnerDiffers: so is a learner, which answers no client.
func TestLearnerDiffers(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	cfg := nodeConfig(dir, 1, embed.ClusterStateNew, 1)
	cfg.Cluster.CorruptCheckTime = 50 * time.Millisecond
	// The shortest TTL of a lease is one and a half election timeouts.
	cfg.Cluster.HeartbeatInterval, cfg.Cluster.ElectionTimeout = 100*time.Millisecond, 2500*time.Millisecond
	first := startNode(t, cfg)
	leaderAmong(t, []clusterNode{first})
	if lease, err := first.client.Grant(ctx, 1); err != nil || lease.TTL != 4 {
		t.Errorf("Grant of one second: %v, %v, want 4", lease, err)
	}
	if _, err := first.client.Put(ctx, "k", "1"); err != nil {
		t.Fatalf("Put: %v", err)
	}
	if _, err := first.client.MemberAddAsLearner(ctx, []string{fmt.Sprintf("unix://%s/p2", dir)}); err != nil {
		t.Fatalf("MemberAdd: %v", err)
	}
	joining := nodeConfig(dir, 2, embed.ClusterStateExisting, 1, 2)
	learner := startNode(t, joining)
	for got, err := learner.client.Get(ctx, "k", clientv3.WithSerializable()); err != nil || len(got.Kvs) == 0; {
		if ctx.Err() != nil {
			t.Fatalf("the learner has nothing: %v", err)
		}
		got, err = learner.client.Get(ctx, "k", clientv3.WithSerializable())
	}
	if err := learner.Close(); err != nil {
		t.Fatalf("Close: %v", err)
	}
	changeBehind(t, joining.DataDir)
	learner = startNode(t, joining)
	awaitCorrupt(ctx, t, first, learner)
}

// changeBehind changes the newest value in the database of a node that is not
// running.
func changeBehind(t *testing.T, dir string) {
	t.Helper()
	old, err := sqlite.Open(t.Context(), sqlite.Options{Dir: dir})
	if err != nil {
		t.Fatal(err)
	}
	batches, err := old.Tail(t.Context(), 0, 1000)
	if err = errors.Join(err, old.Close()); err != nil {
		t.Fatal(err)
	}
	var newest *eventlog.Record // a lease may have expired since
	for _, b := range batches {
		for i := range b.Records {
			if b.Records[i].Kind == eventlog.KindPut {
				newest = &b.Records[i]
			}
		}
	}
	newest.Value = []byte("evil")
	other := t.TempDir()
	changed, err := sqlite.Open(t.Context(), sqlite.Options{Dir: other})
	if err != nil {
		t.Fatal(err)
	}
	_, err = changed.Load(t.Context(), func(*eventlog.Record) error { return nil })
	for i := range batches {
		err = errors.Join(err, changed.Append(t.Context(), &batches[i]))
	}
	if err = errors.Join(err, changed.Close()); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(filepath.Join(other, layout.Database), filepath.Join(dir, layout.Database)); err != nil {
		t.Fatal(err)
	}
}

// TestCorruptAdvice follows the advice for the alarm CORRUPT in its order: remove the node,
// add it again with an empty data directory, and disarm the alarm.
func TestCorruptAdvice(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	dir, ctx := testaid.ShortDir(t), testaid.Context(t)
	configs := configsOf(dir)
	nodes := readyNodes(t, configs...)
	nodes[0].write(t, "k")
	sameHash(ctx, t, nodes)
	nodetest.CloseNodes(t, nodes...)
	changeBehind(t, configs[2].DataDir)
	for i := range configs {
		configs[i].Cluster.CorruptCheckTime = 50 * time.Millisecond
	}
	nodes = readyNodes(t, configs[:2]...) // the healthy nodes elect the leader
	damaged := startNode(t, configs[2])
	client := nodes[0].client
	awaitCorrupt(ctx, t, nodes[0], damaged)

	id := damaged.id
	nodetest.CloseNodes(t, damaged)
	_, err := client.MemberRemove(ctx, id)
	testaid.Must(t, err)
	testaid.Must(t, os.Rename(configs[2].DataDir, configs[2].DataDir+".damaged"))
	_, err = client.MemberAdd(ctx, []string{fmt.Sprintf("unix://%s/p3", dir)})
	testaid.Must(t, err)
	configs[2].Cluster.InitialClusterState = embed.ClusterStateExisting
	nodes = append(nodes, startNode(t, configs[2]))
	_, err = client.AlarmDisarm(ctx, &clientv3.AlarmMember{})
	testaid.Must(t, err)

	nodes[2].write(t, "after")
	sameHash(ctx, t, nodes)
	if got, err := nodes[2].client.Get(ctx, "k"); err != nil || len(got.Kvs) != 1 || string(got.Kvs[0].Value) != "v" {
		t.Errorf("the replaced node has %v, %v", got, err)
	}
	if list, err := client.AlarmList(ctx); err != nil || len(list.Alarms) != 0 {
		t.Errorf("the alarms are %v, %v", list, err)
	}
}

// TestClusterFindsDamage: a node that finds its own data damaged gets the alarm,
// whether the leader asks it or it leads itself; then it leads no more.
func TestClusterFindsDamage(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	nodes := startNodes(t, dir)
	leader, _ := leaderAmong(t, nodes)
	if _, err := leader.client.Put(ctx, "k", "value"); err != nil {
		t.Fatalf("Put: %v", err)
	}
	sameHash(ctx, t, nodes)
	const damaged = 1
	if err := nodes[damaged].Close(); err != nil {
		t.Fatalf("Close: %v", err)
	}
	damageValue(t, filepath.Join(dir, fmt.Sprint("n", damaged+1)), "k")
	nodes[damaged] = startNode(t, nodeConfig(dir, damaged+1, embed.ClusterStateNew, 1, 2, 3))
	for _, leads := range []bool{false, true} {
		want := nodes[0]
		if leads {
			want = nodes[damaged]
		}
		leader, _ := leaderAmong(t, nodes)
		for leader.testServer != want.testServer { // on a busy machine it may move by itself
			_, _ = leader.client.MoveLeader(ctx, want.id)
			leader, _ = leaderAmong(t, nodes)
		}
		for {
			err := leader.node.Compare(ctx)
			if err == nil {
				break
			}
			t.Logf("compare: %v", err)
			if ctx.Err() != nil {
				t.Fatal("the nodes cannot be compared")
			}
		}
		awaitCorrupt(ctx, t, leader, nodes[damaged])
		if _, err := leader.client.Put(ctx, "k", "other"); !errors.Is(err, rpctypes.ErrCorrupt) {
			t.Errorf("Put with damaged data: %v", err)
		}
		if after, _ := leaderAmong(t, nodes); after.testServer == nodes[damaged].testServer {
			t.Errorf("the damaged node leads (%t: it did before)", leads)
		}
		list, err := leader.client.AlarmList(ctx)
		if err != nil {
			t.Fatalf("AlarmList: %v", err)
		}
		for _, alarm := range list.Alarms {
			if _, err := leader.client.AlarmDisarm(ctx, (*clientv3.AlarmMember)(alarm)); err != nil {
				t.Fatalf("AlarmDisarm: %v", err)
			}
		}
	}
}

// damageValue changes the values of key in the database of a node that is not
// running, and no checksum.
func damageValue(t *testing.T, dir, key string) {
	t.Helper()
	db, err := sql.Open("sqlite", filepath.Join(dir, layout.Database))
	if err != nil {
		t.Fatal(err)
	}
	result, err := db.ExecContext(t.Context(), "UPDATE log SET value = x'7a7a' WHERE key = ?", []byte(key))
	if err = errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}
	if n, err := result.RowsAffected(); n == 0 || err != nil {
		t.Fatalf("%d rows of %q, %v", n, key, err)
	}
}

// ranAlone leaves key k in the database of node 1 but not in its Raft log, so that every node
// that joins needs a snapshot.
func ranAlone(t *testing.T, dir string) embed.Config {
	t.Helper()
	cfg := nodeConfig(dir, 1, "")
	cfg.Cluster = embed.ClusterConfig{}
	alone := startNode(t, cfg)
	alone.write(t, "k")
	nodetest.CloseNodes(t, alone)
	return nodeConfig(dir, 1, embed.ClusterStateNew, 1)
}

// TestDamagedOnlyNode: a cluster of one raises the alarm, which can be disarmed once the damaged
// value is gone.
func TestDamagedOnlyNode(t *testing.T) {
	t.Parallel()
	cfg, ctx := ranAlone(t, testaid.ShortDir(t)), testaid.Context(t)
	damageValue(t, cfg.DataDir, "k")
	cfg.Cluster.CorruptCheckTime = 50 * time.Millisecond
	node := startNode(t, cfg)
	awaitCorrupt(ctx, t, node, node)
	if _, err := node.client.Put(ctx, "other", "v"); !errors.Is(err, rpctypes.ErrCorrupt) {
		t.Errorf("Put with damaged data: %v", err)
	}
	nodetest.CloseNodes(t, node)

	cfg.Cluster.CorruptCheckTime = 0
	node = readyNodes(t, cfg)[0]
	_, err := node.client.AlarmDisarm(ctx, &clientv3.AlarmMember{})
	testaid.Must(t, err)
	node.write(t, "other")
}

// TestDamagedLeaderPauses: without another voter, the leader does not send its damaged database
// again at once. The advised overwrite and compaction let the learner catch up.
func TestDamagedLeaderPauses(t *testing.T) {
	t.Parallel()
	dir, ctx := testaid.ShortDir(t), testaid.Context(t)
	cfg := ranAlone(t, dir)
	damageValue(t, cfg.DataDir, "k")
	s, hook := start(t, cfg)
	awaitReady(t, s)
	leader := clusterNode{s, clientOf(t, s)}
	addLearner(t, leader, dir, 2)
	began := time.Now()
	learner, _ := start(t, nodeConfig(dir, 2, embed.ClusterStateExisting, 1, 2))
	testaid.AwaitLog(t, hook, "the snapshot for the node is damaged", 1)
	testaid.Eventually(t, "the leader counts its damaged value", func() bool { return s.store(t).DamagedValues() == 1 })
	for range 50 { // many heartbeats, each of which could start a transfer
		leader.write(t, "other")
	}
	if sent := testaid.CountLog(hook, `msg="sending a snapshot"`); sent > 1+int(time.Since(began)/(10*time.Second)) {
		t.Errorf("%d snapshots were sent in %v", sent, time.Since(began))
	}

	put, err := leader.client.Put(ctx, "k", "new")
	testaid.Must(t, err)
	_, err = leader.client.Compact(ctx, put.Header.Revision, clientv3.WithCompactPhysical())
	testaid.Must(t, err)
	nodetest.CloseNodes(t, leader)
	readyNodes(t, cfg)
	awaitReady(t, learner)
}

// TestDamagedLeaderSwitch: only damage in the leader's own data moves the leadership, and only if that is allowed.
func TestDamagedLeaderSwitch(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	dir, ctx := testaid.ShortDir(t), testaid.Context(t)
	nodes := startNodes(t, dir)
	nodes[0].write(t, "k")
	sameHash(ctx, t, nodes)
	const damaged = 1
	for i, c := range []struct {
		leader   int
		disabled string
		moves    bool
	}{{0, "", false}, {damaged, "damaged_leader", false}, {damaged, "", true}} {
		nodetest.CloseNodes(t, nodes...)
		if i == 0 {
			damageValue(t, filepath.Join(dir, fmt.Sprint("n", damaged+1)), "k")
		}
		hooks := make([]*test.Hook, len(nodes))
		for n := range nodes {
			cfg := nodeConfig(dir, n+1, embed.ClusterStateNew, 1, 2, 3)
			cfg.DisableActions = []string{c.disabled}
			var s *testServer
			s, hooks[n] = start(t, cfg)
			nodes[n] = clusterNode{s, clientOf(t, s)}
		}
		testaid.Eventually(t, "the chosen node compares the data as the leader", func() bool {
			leader, _ := leaderAmong(t, nodes)
			if leader.testServer != nodes[c.leader].testServer {
				_, _ = leader.client.MoveLeader(ctx, nodes[c.leader].id)
				return false
			}
			return leader.node.Compare(ctx) == nil
		})
		if moved := testaid.CountLog(hooks[c.leader], "action=damaged_leader") > 0; moved != c.moves {
			t.Errorf("%+v: the leadership has moved: %v", c, moved)
		}
	}
}

// TestDamagedLeaderHandsOver: a new node gets its data from the undamaged voter.
func TestDamagedLeaderHandsOver(t *testing.T) {
	t.Parallel()
	dir, ctx := testaid.ShortDir(t), testaid.Context(t)
	cfg := ranAlone(t, dir)
	first := readyNodes(t, cfg)[0]
	id := addLearner(t, first, dir, 2)
	second := readyNodes(t, nodeConfig(dir, 2, embed.ClusterStateExisting, 1, 2))[0]
	testaid.Eventually(t, "the learner is promoted", func() bool {
		_, err := first.client.MemberPromote(ctx, id)
		return err == nil || errors.Is(err, rpctypes.ErrMemberNotLearner)
	})
	nodetest.CloseNodes(t, first)
	damageValue(t, cfg.DataDir, "k")
	first = readyNodes(t, cfg)[0]
	addLearner(t, first, dir, 3)
	testaid.Eventually(t, "the damaged node leads", func() bool {
		_, _ = second.client.MoveLeader(ctx, first.id)
		return raftOf(first.testServer).Status().Leads
	})
	third := readyNodes(t, nodeConfig(dir, 3, embed.ClusterStateExisting, 1, 2, 3))[0]
	if got, err := third.client.Get(ctx, "k", clientv3.WithSerializable()); err != nil || len(got.Kvs) != 1 || string(got.Kvs[0].Value) != "v" {
		t.Errorf("the new node has %v, %v", got, err)
	}
}

// TestInitialCorruptCheck: a node that has other data than most ends once it has
// started, and the others do not.
func TestInitialCorruptCheck(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	dir := testaid.ShortDir(t)
	nodes := startNodes(t, dir)
	_, follower := leaderAmong(t, nodes)
	if _, err := follower.client.Put(testaid.Context(t), "k", "1"); err != nil {
		t.Fatalf("Put: %v", err)
	}
	sameHash(testaid.Context(t), t, nodes)
	for _, n := range nodes {
		if err := n.Close(); err != nil {
			t.Fatalf("Close: %v", err)
		}
	}
	changeBehind(t, filepath.Join(dir, "n2"))
	checked := func(i int) embed.Config {
		cfg := nodeConfig(dir, i, embed.ClusterStateNew, 1, 2, 3)
		cfg.Cluster.InitialCorruptCheck = true
		return cfg
	}
	nodes[0], nodes[2] = startNode(t, checked(1)), startNode(t, checked(3))
	leaderAmong(t, []clusterNode{nodes[0], nodes[2]})
	other, err := launch(t.Context(), checked(2))
	if err != nil {
		t.Fatal(err)
	}
	select {
	case <-other.Done():
	case <-time.After(time.Minute):
		t.Error("a node with other data serves it")
		_ = other.Close()
	}
	if err := other.Err(); err == nil || !strings.Contains(err.Error(), "InitialCorruptCheck: this node's data differs from that of the other nodes") {
		t.Errorf("it ended with %v", err)
	}
	for _, n := range []clusterNode{nodes[0], nodes[2]} {
		if err := n.Err(); err != nil {
			t.Errorf("a node with the data of most ended: %v", err)
		}
	}

	// One against one proves nothing: here the node that ends is the sound one.
	if err := errors.Join(nodes[0].Close(), nodes[2].Close()); err != nil {
		t.Fatal(err)
	}
	pair := []clusterNode{startNode(t, nodeConfig(dir, 2, embed.ClusterStateNew, 1, 2, 3)), startNode(t, nodeConfig(dir, 3, embed.ClusterStateNew, 1, 2, 3))}
	leaderAmong(t, pair)
	if err := pair[1].Close(); err != nil {
		t.Fatal(err)
	}
	sound, err := launch(t.Context(), checked(3))
	if err != nil {
		t.Fatal(err)
	}
	select {
	case <-sound.Done():
	case <-time.After(time.Minute):
		_ = sound.Close()
	}
	if err := sound.Err(); err == nil || !strings.Contains(err.Error(), "so this node may be the sound one") {
		t.Errorf("in a tie, it ended with %v", err)
	}
}

// TestCheckRaftLog: check notices the Raft log of another cluster, and a truncated one. A
// start logs the truncation.
func TestCheckRaftLog(t *testing.T) {
	t.Parallel()
	var configs []embed.Config
	for range 2 {
		cfg := nodeConfig(testaid.ShortDir(t), 1, embed.ClusterStateNew, 1)
		n := readyNodes(t, cfg)[0]
		n.write(t, "k")
		nodetest.CloseNodes(t, n)
		configs = append(configs, cfg)
	}
	own, other := configs[0].DataDir, configs[1].DataDir
	if found := problems(t, own); found != "" {
		t.Fatalf("check finds %s", found)
	}
	testaid.Must(t, os.RemoveAll(other+"/raft"))
	testaid.Must(t, os.CopyFS(other+"/raft", os.DirFS(own+"/raft")))
	if found := problems(t, other); !strings.Contains(found, "comes from another cluster") {
		t.Errorf("with another Raft log check finds %q", found)
	}

	file := own + "/raft/wal/0000000000000000-0000000000000000.wal"
	data, err := os.ReadFile(file)
	testaid.Must(t, err)
	used := (len(strings.TrimRight(string(data), "\x00")) + 7) / 8 * 8 // the records are whole, so the node can start
	testaid.Must(t, os.Truncate(file, int64(used)))
	if found := problems(t, own); !strings.Contains(found, "has been truncated") {
		t.Errorf("with a truncated Raft log check finds %q", found)
	}
	s, hook := start(t, configs[0])
	testaid.AwaitLine(t, hook, "has been truncated")
	awaitReady(t, s)
	testaid.Must(t, s.Close())
	if found := problems(t, own); found != "" {
		t.Errorf("after a start check finds %s", found)
	}
}

// TestNotReadyWithOtherData: a node that fails its initial corruption check was never ready.
func TestNotReadyWithOtherData(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	configs := configsOf(testaid.ShortDir(t))
	nodes := readyNodes(t, configs...)
	nodes[0].write(t, "k")
	sameHash(testaid.Context(t), t, nodes)
	nodetest.CloseNodes(t, nodes...)
	changeBehind(t, configs[2].DataDir)
	for i := range configs {
		configs[i].Cluster.InitialCorruptCheck = true
	}
	readyNodes(t, configs[:2]...)
	logger, _ := test.NewNullLogger()
	configs[2].Logger = logrus.NewEntry(logger)
	s, err := launch(t.Context(), configs[2])
	testaid.Must(t, err)
	defer s.Close()
	select {
	case <-s.Done():
	case <-s.Ready():
	case <-testaid.Context(t).Done():
		t.Fatal("the node keeps running")
	}
	select {
	case <-s.Ready():
		t.Error("the node was ready")
	default:
	}
}
