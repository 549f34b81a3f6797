package cluster_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/embedtest"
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
	nodes := embedtest.StartAll(t, embedtest.Configs(dir, 3)...)
	_, follower := embedtest.Leader(t, nodes...)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	if _, err := follower.Client().Put(ctx, "k", "1"); err != nil {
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
		cfg := embedtest.Config(dir, i+1, 1, 2, 3)
		cfg.Cluster.CorruptCheckTime = 50 * time.Millisecond
		nodes[i] = embedtest.Start(t, cfg)
	}
	restart(0)
	restart(2)
	embedtest.Leader(t, nodes[0], nodes[2]) // of two that differ the leader counts
	restart(1)
	leader, _ := embedtest.Leader(t, nodes...)
	client := root(leader)
	if _, err := client.Put(ctx, "k", "2"); err != nil && !errors.Is(err, rpctypes.ErrCorrupt) { // it may be found already
		t.Fatalf("Put: %v", err)
	}
	awaitCorrupt(ctx, t, client, nodes[1])
	if _, err := client.Put(ctx, "k", "3"); !errors.Is(err, rpctypes.ErrCorrupt) {
		t.Errorf("Put with data that differs: %v", err)
	}
}

// withUsers turns authentication on, and returns what gives a client of root.
func withUsers(ctx context.Context, t *testing.T, n *embedtest.Node) func(*embedtest.Node) *clientv3.Client {
	t.Helper()
	for _, step := range []func() error{
		func() error { _, err := n.Client().UserAdd(ctx, "root", "secret"); return err },
		func() error { _, err := n.Client().UserGrantRole(ctx, "root", "root"); return err },
		func() error { _, err := n.Client().AuthEnable(ctx); return err },
	} {
		err := step()
		for errors.Is(err, rpctypes.ErrTimeoutDueToLeaderFail) || errors.Is(err, rpctypes.ErrNoLeader) { // a busy machine may lose its leader: it may be done
			err = step()
		}
		if err != nil && !errors.Is(err, rpctypes.ErrUserAlreadyExist) {
			t.Fatal(err)
		}
	}
	return func(n *embedtest.Node) *clientv3.Client {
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
	configs := embedtest.Configs(testaid.ShortDir(t), 3, func(cfg *embed.Config) { cfg.Cluster.CorruptCheckTime = 50 * time.Millisecond })
	nodes := embedtest.StartAll(t, configs...)
	leader, follower := embedtest.Leader(t, nodes...)
	if err := follower.Close(); err != nil {
		t.Fatal(err)
	}
	leader.Log.Reset()
	testaid.AwaitLog(t, leader.Log, "the node's data could not be compared", 1)
	if n := nodeMetrics(t, leader)["keelson_uncompared_nodes_total"]; n == 0 {
		t.Error("it is not counted")
	}
}

// awaitCorrupt waits until other, and nobody else, has the alarm CORRUPT.
func awaitCorrupt(ctx context.Context, t *testing.T, client *clientv3.Client, other *embedtest.Node) {
	t.Helper()
	var alarms []string
	for len(alarms) == 0 {
		list, err := client.AlarmList(ctx)
		if err != nil {
			t.Fatalf("AlarmList: %v", err)
		}
		for _, a := range list.Alarms {
			alarms = append(alarms, fmt.Sprintf("%x %v", a.MemberID, a.Alarm))
		}
	}
	if want := fmt.Sprintf("%x CORRUPT", other.ID); len(alarms) != 1 || alarms[0] != want {
		t.Errorf("alarms %q, want %q", alarms, want)
	}
}

// TestLearnerDiffers: so is a learner, which answers no client.
func TestLearnerDiffers(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	cfg := embedtest.Config(dir, 1, 1)
	cfg.Cluster.CorruptCheckTime = 50 * time.Millisecond
	// The shortest TTL of a lease is one and a half election timeouts.
	cfg.Cluster.HeartbeatInterval, cfg.Cluster.ElectionTimeout = 100*time.Millisecond, 2500*time.Millisecond
	first := embedtest.Start(t, cfg)
	embedtest.Leader(t, first)
	if lease, err := first.Client().Grant(ctx, 1); err != nil || lease.TTL != 4 {
		t.Errorf("Grant of one second: %v, %v, want 4", lease, err)
	}
	if _, err := first.Client().Put(ctx, "k", "1"); err != nil {
		t.Fatalf("Put: %v", err)
	}
	if _, err := first.Client().MemberAddAsLearner(ctx, []string{fmt.Sprintf("unix://%s/p2", dir)}); err != nil {
		t.Fatalf("MemberAdd: %v", err)
	}
	joining := embedtest.Joining(dir, 2, 1, 2)
	learner := embedtest.Start(t, joining)
	for got, err := learner.Client().Get(ctx, "k", clientv3.WithSerializable()); err != nil || len(got.Kvs) == 0; {
		if ctx.Err() != nil {
			t.Fatalf("the learner has nothing: %v", err)
		}
		got, err = learner.Client().Get(ctx, "k", clientv3.WithSerializable())
	}
	if err := learner.Close(); err != nil {
		t.Fatalf("Close: %v", err)
	}
	changeBehind(t, joining.DataDir)
	learner = embedtest.Start(t, joining)
	awaitCorrupt(ctx, t, first.Client(), learner)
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
	configs := embedtest.Configs(dir, 3)
	nodes := embedtest.StartAll(t, configs...)
	write(t, nodes[0], "k")
	sameHash(ctx, t, nodes)
	nodetest.CloseNodes(t, nodes...)
	changeBehind(t, configs[2].DataDir)
	for i := range configs {
		configs[i].Cluster.CorruptCheckTime = 50 * time.Millisecond
	}
	nodes = embedtest.StartAll(t, configs[:2]...) // the healthy nodes elect the leader
	damaged := embedtest.Start(t, configs[2])
	client := nodes[0].Client()
	awaitCorrupt(ctx, t, nodes[0].Client(), damaged)

	id := damaged.ID
	nodetest.CloseNodes(t, damaged)
	_, err := client.MemberRemove(ctx, id)
	testaid.Must(t, err)
	testaid.Must(t, os.Rename(configs[2].DataDir, configs[2].DataDir+".damaged"))
	_, err = client.MemberAdd(ctx, []string{fmt.Sprintf("unix://%s/p3", dir)})
	testaid.Must(t, err)
	configs[2].Cluster.InitialClusterState = embed.ClusterStateExisting
	nodes = append(nodes, embedtest.Start(t, configs[2]))
	_, err = client.AlarmDisarm(ctx, &clientv3.AlarmMember{})
	testaid.Must(t, err)

	write(t, nodes[2], "after")
	sameHash(ctx, t, nodes)
	if got, err := nodes[2].Client().Get(ctx, "k"); err != nil || len(got.Kvs) != 1 || string(got.Kvs[0].Value) != "v" {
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
	nodes := embedtest.StartAll(t, embedtest.Configs(dir, 3)...)
	leader, _ := embedtest.Leader(t, nodes...)
	if _, err := leader.Client().Put(ctx, "k", "value"); err != nil {
		t.Fatalf("Put: %v", err)
	}
	sameHash(ctx, t, nodes)
	const damaged = 1
	if err := nodes[damaged].Close(); err != nil {
		t.Fatalf("Close: %v", err)
	}
	damageValue(t, filepath.Join(dir, fmt.Sprint("n", damaged+1)), "k")
	nodes[damaged] = embedtest.Start(t, embedtest.Config(dir, damaged+1, 1, 2, 3))
	for _, leads := range []bool{false, true} {
		want := nodes[0]
		if leads {
			want = nodes[damaged]
		}
		leader, _ := embedtest.Leader(t, nodes...)
		for leader != want { // on a busy machine it may move by itself
			_, _ = leader.Client().MoveLeader(ctx, want.ID)
			leader, _ = embedtest.Leader(t, nodes...)
		}
		for {
			err := leader.Member.Compare(ctx)
			if err == nil {
				break
			}
			t.Logf("compare: %v", err)
			if ctx.Err() != nil {
				t.Fatal("the nodes cannot be compared")
			}
		}
		awaitCorrupt(ctx, t, leader.Client(), nodes[damaged])
		if _, err := leader.Client().Put(ctx, "k", "other"); !errors.Is(err, rpctypes.ErrCorrupt) {
			t.Errorf("Put with damaged data: %v", err)
		}
		if after, _ := embedtest.Leader(t, nodes...); after == nodes[damaged] {
			t.Errorf("the damaged node leads (%t: it did before)", leads)
		}
		list, err := leader.Client().AlarmList(ctx)
		if err != nil {
			t.Fatalf("AlarmList: %v", err)
		}
		for _, alarm := range list.Alarms {
			if _, err := leader.Client().AlarmDisarm(ctx, (*clientv3.AlarmMember)(alarm)); err != nil {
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
	cfg := embedtest.Config(dir, 1)
	cfg.Cluster = embed.ClusterConfig{}
	alone := embedtest.Start(t, cfg)
	write(t, alone, "k")
	nodetest.CloseNodes(t, alone)
	return embedtest.Config(dir, 1, 1)
}

// TestDamagedOnlyNode: a cluster of one raises the alarm, which can be disarmed once the damaged
// value is gone.
func TestDamagedOnlyNode(t *testing.T) {
	t.Parallel()
	cfg, ctx := ranAlone(t, testaid.ShortDir(t)), testaid.Context(t)
	damageValue(t, cfg.DataDir, "k")
	cfg.Cluster.CorruptCheckTime = 50 * time.Millisecond
	node := embedtest.Start(t, cfg)
	awaitCorrupt(ctx, t, node.Client(), node)
	if _, err := node.Client().Put(ctx, "other", "v"); !errors.Is(err, rpctypes.ErrCorrupt) {
		t.Errorf("Put with damaged data: %v", err)
	}
	nodetest.CloseNodes(t, node)

	cfg.Cluster.CorruptCheckTime = 0
	node = embedtest.StartAll(t, cfg)[0]
	_, err := node.Client().AlarmDisarm(ctx, &clientv3.AlarmMember{})
	testaid.Must(t, err)
	write(t, node, "other")
}

// TestDamagedLeaderPauses: without another voter, the leader does not send its damaged database
// again at once. The advised overwrite and compaction let the learner catch up.
func TestDamagedLeaderPauses(t *testing.T) {
	t.Parallel()
	dir, ctx := testaid.ShortDir(t), testaid.Context(t)
	cfg := ranAlone(t, dir)
	damageValue(t, cfg.DataDir, "k")
	leader := embedtest.StartAll(t, cfg)[0]
	addLearner(t, leader, dir, 2)
	learner := embedtest.Start(t, embedtest.Joining(dir, 2, 1, 2))
	testaid.AwaitLog(t, leader.Log, "the snapshot for the node is damaged", 1)
	store, err := leader.Owner.Serving(ctx)
	testaid.Must(t, err)
	testaid.Eventually(t, "the leader counts its damaged value", func() bool { return store.DamagedValues() == 1 })
	for range 200 { // many heartbeats, each of which could start a transfer
		write(t, leader, "other")
	}
	// The pauses double from 15 s, so ctx expires before a fifth transfer is due.
	if sent := testaid.CountLog(leader.Log, `msg="sending a snapshot"`); sent > 4 {
		t.Errorf("%d snapshots were sent", sent)
	}

	put, err := leader.Client().Put(ctx, "k", "new")
	testaid.Must(t, err)
	_, err = leader.Client().Compact(ctx, put.Header.Revision, clientv3.WithCompactPhysical())
	testaid.Must(t, err)
	nodetest.CloseNodes(t, leader)
	embedtest.StartAll(t, cfg)
	learner.AwaitReady()
}

// TestDamagedLeaderSwitch: only damage in the leader's own data moves the leadership, and only if that is allowed.
func TestDamagedLeaderSwitch(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	dir, ctx := testaid.ShortDir(t), testaid.Context(t)
	nodes := embedtest.StartAll(t, embedtest.Configs(dir, 3)...)
	write(t, nodes[0], "k")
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
		nodes = embedtest.StartAll(t, embedtest.Configs(dir, 3, func(cfg *embed.Config) { cfg.DisableActions = []string{c.disabled} })...)
		testaid.Eventually(t, "the chosen node compares the data as the leader", func() bool {
			leader, _ := embedtest.Leader(t, nodes...)
			if leader != nodes[c.leader] {
				_, _ = leader.Client().MoveLeader(ctx, nodes[c.leader].ID)
				return false
			}
			return leader.Member.Compare(ctx) == nil
		})
		if moved := testaid.CountLog(nodes[c.leader].Log, "action=damaged_leader") > 0; moved != c.moves {
			t.Errorf("%+v: the leadership has moved: %v", c, moved)
		}
	}
}

// TestDamagedLeaderHandsOver: a new node gets its data from the undamaged voter.
func TestDamagedLeaderHandsOver(t *testing.T) {
	t.Parallel()
	dir, ctx := testaid.ShortDir(t), testaid.Context(t)
	cfg := ranAlone(t, dir)
	first := embedtest.StartAll(t, cfg)[0]
	id := addLearner(t, first, dir, 2)
	second := embedtest.StartAll(t, embedtest.Joining(dir, 2, 1, 2))[0]
	testaid.Eventually(t, "the learner is promoted", func() bool {
		_, err := first.Client().MemberPromote(ctx, id)
		return err == nil || errors.Is(err, rpctypes.ErrMemberNotLearner)
	})
	nodetest.CloseNodes(t, first)
	damageValue(t, cfg.DataDir, "k")
	first = embedtest.StartAll(t, cfg)[0]
	addLearner(t, first, dir, 3)
	testaid.Eventually(t, "the damaged node leads", func() bool {
		_, _ = second.Client().MoveLeader(ctx, first.ID)
		return first.Raft().Leads
	})
	third := embedtest.StartAll(t, embedtest.Joining(dir, 3, 1, 2, 3))[0]
	if got, err := third.Client().Get(ctx, "k", clientv3.WithSerializable()); err != nil || len(got.Kvs) != 1 || string(got.Kvs[0].Value) != "v" {
		t.Errorf("the new node has %v, %v", got, err)
	}
}

// TestInitialCorruptCheck: a node that has other data than most ends once it has
// started, and the others do not.
func TestInitialCorruptCheck(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	dir := testaid.ShortDir(t)
	nodes := embedtest.StartAll(t, embedtest.Configs(dir, 3)...)
	_, follower := embedtest.Leader(t, nodes...)
	if _, err := follower.Client().Put(testaid.Context(t), "k", "1"); err != nil {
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
		cfg := embedtest.Config(dir, i, 1, 2, 3)
		cfg.Cluster.InitialCorruptCheck = true
		return cfg
	}
	nodes[0], nodes[2] = embedtest.Start(t, checked(1)), embedtest.Start(t, checked(3))
	embedtest.Leader(t, nodes[0], nodes[2])
	other := embedtest.New(t, checked(2))
	testaid.Must(t, other.Launch(t.Context()))
	select {
	case <-other.Done():
	case <-time.After(time.Minute):
		t.Error("a node with other data serves it")
		_ = other.Close()
	}
	if err := other.Err(); err == nil || !strings.Contains(err.Error(), "InitialCorruptCheck: this node's data differs from that of the other nodes") {
		t.Errorf("it ended with %v", err)
	}
	for _, n := range []*embedtest.Node{nodes[0], nodes[2]} {
		if err := n.Err(); err != nil {
			t.Errorf("a node with the data of most ended: %v", err)
		}
	}

	// One against one proves nothing: here the node that ends is the sound one.
	if err := errors.Join(nodes[0].Close(), nodes[2].Close()); err != nil {
		t.Fatal(err)
	}
	pair := []*embedtest.Node{embedtest.Start(t, embedtest.Config(dir, 2, 1, 2, 3)), embedtest.Start(t, embedtest.Config(dir, 3, 1, 2, 3))}
	embedtest.Leader(t, pair...)
	if err := pair[1].Close(); err != nil {
		t.Fatal(err)
	}
	sound := embedtest.New(t, checked(3))
	testaid.Must(t, sound.Launch(t.Context()))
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
		cfg := embedtest.Config(testaid.ShortDir(t), 1, 1)
		n := embedtest.StartAll(t, cfg)[0]
		write(t, n, "k")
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
	s := embedtest.Start(t, configs[0])
	testaid.AwaitLine(t, s.Log, "has been truncated")
	s.AwaitReady()
	testaid.Must(t, s.Close())
	if found := problems(t, own); found != "" {
		t.Errorf("after a start check finds %s", found)
	}
}

// TestNotReadyWithOtherData: a node that fails its initial corruption check was never ready.
func TestNotReadyWithOtherData(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	configs := embedtest.Configs(testaid.ShortDir(t), 3)
	nodes := embedtest.StartAll(t, configs...)
	write(t, nodes[0], "k")
	sameHash(testaid.Context(t), t, nodes)
	nodetest.CloseNodes(t, nodes...)
	changeBehind(t, configs[2].DataDir)
	for i := range configs {
		configs[i].Cluster.InitialCorruptCheck = true
	}
	embedtest.StartAll(t, configs[:2]...)
	s := embedtest.New(t, configs[2])
	testaid.Must(t, s.Launch(t.Context()))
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
