package cluster_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/bump"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/storage/datadir"
	"github.com/keelson-io/keelson/internal/storage/repair"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/embedtest"
	"github.com/keelson-io/keelson/internal/testaid/nodetest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/embed"
)

const firstWAL = "/raft/wal/0000000000000000-0000000000000000.wal"

// TestForceLostEndOfLog: forcing must not hide the damage, or remove the nodes that are intact.
func TestForceLostEndOfLog(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	configs := embedtest.Configs(testaid.ShortDir(t), 3)
	nodetest.CloseNodes(t, embedtest.StartAll(t, configs...)...)
	file := configs[0].DataDir + firstWAL
	older, err := os.ReadFile(file)
	testaid.Must(t, err)
	nodes := embedtest.StartAll(t, configs...)
	write(t, nodes[0], "acknowledged")
	nodetest.CloseNodes(t, nodes...)
	testaid.Must(t, os.WriteFile(file, older, 0o600))

	cfg := forced(configs[0])
	s := embedtest.New(t, cfg)
	err = s.Launch(t.Context())
	if err == nil {
		_ = s.Close()
	}
	if !errors.Is(err, eventlog.ErrCorrupt) {
		t.Fatalf("forcing the damaged node: %v", err)
	}
	if found := problems(t, cfg.DataDir); !strings.Contains(found, "the end of the Raft log is lost") {
		t.Errorf("afterwards check finds %q", found)
	}
	hasAll(t, embedtest.StartAll(t, configs[1:]...)[0], 3, "acknowledged")
}

// TestForceTruncatedLog: forcing replaces the log, so it is the last chance to report a truncation.
func TestForceTruncatedLog(t *testing.T) {
	t.Parallel()
	cfg := embedtest.Config(testaid.ShortDir(t), 1, 1)
	n := embedtest.StartAll(t, cfg)[0]
	write(t, n, "k")
	nodetest.CloseNodes(t, n)
	data, err := os.ReadFile(cfg.DataDir + firstWAL)
	testaid.Must(t, err)
	testaid.Must(t, os.Truncate(cfg.DataDir+firstWAL, int64(len(bytes.TrimRight(data, "\x00"))+7)/8*8))
	s := embedtest.Start(t, forced(cfg))
	s.AwaitReady()
	for _, e := range s.Log.AllEntries() {
		if strings.Contains(e.Message, "has been truncated") {
			return
		}
	}
	t.Error("the log does not mention the truncation")
}

// TestForceAtAddressOfLostNode: the node's own listener is no sign that another member is alive.
func TestForceAtAddressOfLostNode(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	configs := embedtest.Configs(testaid.ShortDir(t), 3)
	nodes := embedtest.StartAll(t, configs...)
	write(t, nodes[0], "k")
	nodetest.CloseNodes(t, nodes...)
	moved := forced(configs[1])
	moved.DataDir = configs[0].DataDir
	hasAll(t, embedtest.StartAll(t, moved)[0], 1, "k")
}

// TestForceStaleSurvivor: of two survivors among five, only the one with the newer log can be forced.
func TestForceStaleSurvivor(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	dir := testaid.ShortDir(t)
	configs := embedtest.Configs(dir, 5)
	nodes := embedtest.StartAll(t, configs...)
	nodetest.CloseNodes(t, nodes[1])
	write(t, nodes[0], "acknowledged")
	hasAll(t, nodes[0], 5, "acknowledged")
	nodetest.CloseNodes(t, nodes[2:]...)
	refusedStart(t, forced(configs[1]), "could lose acknowledged writes: n1 at")
	nodetest.CloseNodes(t, nodes[0])
	embedtest.Start(t, configs[1]) // an older log is no reason to refuse
	hasAll(t, embedtest.StartAll(t, forced(configs[0]))[0], 1, "acknowledged")
}

// TestRescueDamagedNodeThatIsAhead follows the advice for a lost majority whose only undamaged
// node lags: the revisions show which node has the writes, and the rescue keeps them.
func TestRescueDamagedNodeThatIsAhead(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	dir := testaid.ShortDir(t)
	configs := embedtest.Configs(dir, 3)
	nodes := embedtest.StartAll(t, configs...)
	nodetest.CloseNodes(t, nodes[2])
	write(t, nodes[0], "acknowledged")
	hasAll(t, nodes[0], 3, "acknowledged")
	nodetest.CloseNodes(t, nodes[:2]...)
	damaged := configs[0].DataDir
	wal, err := os.ReadFile(damaged + firstWAL)
	testaid.Must(t, err)
	testaid.Must(t, os.WriteFile(damaged+firstWAL, bytes.ReplaceAll(wal, []byte("acknowledged"), []byte("has been hit")), 0o600))

	stale, err := datadir.Place(configs[2].DataDir).Check(t.Context(), nil)
	testaid.Must(t, err)
	report, err := datadir.Place(damaged).Check(t.Context(), nil)
	testaid.Must(t, err)
	if report.Clean() || report.Revision <= stale.Revision {
		t.Fatalf("the undamaged node is at revision %d, and the check of the damaged one reports %+v", stale.Revision, report)
	}

	rescued := embedtest.Config(dir, 1, 1)
	rescued.DataDir = filepath.Join(damaged, "alone")
	testaid.Must(t, os.Mkdir(rescued.DataDir, 0o700))
	files, err := filepath.Glob(filepath.Join(damaged, "keelson.db*"))
	testaid.Must(t, err)
	for _, file := range files {
		testaid.Must(t, snapshot.CopyFile(filepath.Join(rescued.DataDir, filepath.Base(file)), file))
	}
	_, err = repair.Run(t.Context(), repair.Options{Dir: rescued.DataDir, Bump: 1_000_000_000})
	testaid.Must(t, err)
	hasAll(t, embedtest.StartAll(t, rescued)[0], 1, "acknowledged")
}

// TestForceRaisesRevision: a watcher that has seen writes which the survivor lacks is told to list again.
func TestForceRaisesRevision(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	configs := embedtest.Configs(testaid.ShortDir(t), 3)
	nodes := embedtest.StartAll(t, configs...)
	write(t, nodes[2], "kept")
	nodetest.CloseNodes(t, nodes[2])
	write(t, nodes[0], "lost")
	seen, err := nodes[0].Client().Get(testaid.Context(t), "lost")
	testaid.Must(t, err)
	nodetest.CloseNodes(t, nodes[:2]...)
	for _, cfg := range []embed.Config{forced(configs[2]), configs[2]} {
		survivor := embedtest.StartAll(t, cfg)[0]
		got, err := survivor.Client().Get(testaid.Context(t), "", clientv3.WithPrefix())
		if err != nil || got.Count != 1 || got.Header.Revision/bump.Survivor != 1 {
			t.Fatalf("the survivor has %v, %v", got, err)
		}
		if event := <-survivor.Client().Watch(testaid.Context(t), "lost", clientv3.WithRev(seen.Header.Revision+1)); event.CompactRevision == 0 {
			t.Errorf("the watcher gets %v", event)
		}
		nodetest.CloseNodes(t, survivor)
		if report, err := datadir.Place(cfg.DataDir).Check(t.Context(), nil); err != nil || !report.Clean() {
			t.Errorf("the check reports %+v, %v", report, err)
		}
	}
}

// TestForceBesideOtherHistory: empty nodes that found the cluster again are no majority of the
// survivor's cluster, and do not get the ID of its backups.
func TestForceBesideOtherHistory(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	configs := embedtest.Configs(testaid.ShortDir(t), 3)
	backupID := func(nodes []*embedtest.Node) (id string) {
		t.Helper()
		for i, n := range nodes {
			got, err := n.Owner.Now().Log.Name(testaid.Context(t))
			if err != nil || i > 0 && got != id {
				t.Fatalf("the backup ID of %s is %s, %v; another node has %s", n.Config.Name, got, err, id)
			}
			id = got
		}
		return id
	}
	nodes := embedtest.StartAll(t, configs...)
	write(t, nodes[0], "real")
	before := backupID(nodes)
	nodetest.CloseNodes(t, nodes...)
	for _, cfg := range configs[1:] {
		if err := os.RemoveAll(cfg.DataDir); err != nil {
			t.Fatal(err)
		}
	}
	nodes = embedtest.StartAll(t, configs[1:]...)
	if backupID(nodes) == before {
		t.Error("the empty cluster has the backup ID of the lost one")
	}
	refusedStart(t, forced(configs[0]), "different histories")
	nodetest.CloseNodes(t, nodes...)
	nodes = embedtest.StartAll(t, forced(configs[0]))
	hasAll(t, nodes[0], 1, "real")
	if backupID(nodes) != before {
		t.Error("forcing has changed the backup ID")
	}
}

func TestForceAtNewAddress(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	dir := testaid.ShortDir(t)
	old := embedtest.Config(dir, 1, 1)
	nodetest.CloseNodes(t, embedtest.StartAll(t, old)...)
	moved := embedtest.Config(dir, 5, 5)
	moved.DataDir = old.DataDir
	s := embedtest.Start(t, forced(moved))
	s.AwaitReady()
	advice := regexp.MustCompile(`etcdctl member update (\w+) --peer-urls=(\S+)$`).FindStringSubmatch(testaid.AwaitLine(t, s.Log, "etcdctl member update"))
	id, err := strconv.ParseUint(advice[1], 16, 64)
	if err != nil {
		t.Fatal(err)
	}
	client := s.Client()
	if _, err := client.MemberUpdate(testaid.Context(t), id, advice[2:]); err != nil {
		t.Fatal(err)
	}
	if _, err := client.MemberAdd(testaid.Context(t), []string{"unix://" + dir + "/p6"}); err != nil {
		t.Fatal(err)
	}
	hasAll(t, embedtest.StartAll(t, embedtest.Joining(dir, 6, 5, 6))[0], 2)
}
