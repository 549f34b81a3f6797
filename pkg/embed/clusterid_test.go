package embed

import (
	"path/filepath"
	"testing"

	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/datalog"
	"github.com/keelson-io/keelson/internal/storage/datadir"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/etcdtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/drivers/mysql"
	"github.com/keelson-io/keelson/pkg/drivers/postgres"
)

// What etcd 3.7 reports with its default peer URL, and what earlier releases of keelson did.
const (
	idOfDefault uint64 = 0xcdf818194e3a8c32
	idOfPod1    uint64 = 0x8594f5a7715c79ab
	idOfPod2    uint64 = 0x4763ac7d8f236bfe
	idReleased  uint64 = 0x164cf1ca8391532e
)

func withToken(cfg Config, token string) Config {
	cfg.Cluster.InitialClusterToken = token
	return cfg
}

// expectID checks the cluster ID in the answers to a write and to a local request.
func expectID(t *testing.T, n clusterNode, when string, want uint64) {
	t.Helper()
	put, err := n.client.Put(testaid.Context(t), "k", "v")
	testaid.Must(t, err)
	status, err := n.client.Status(testaid.Context(t), n.Endpoint())
	testaid.Must(t, err)
	if put.Header.ClusterId != want || status.Header.ClusterId != want {
		t.Errorf("%s: cluster IDs %x and %x, want %x", when, put.Header.ClusterId, status.Header.ClusterId, want)
	}
}

// expectIDAtStart is expectID for a server that runs only for this check.
func expectIDAtStart(t *testing.T, cfg Config, when string, want uint64) {
	t.Helper()
	n := startNode(t, cfg)
	expectID(t, n, when, want)
	testaid.Must(t, n.Close())
}

// restoreWithToken replaces the data of s with that of the directory from.
func restoreWithToken(t *testing.T, s *sqlStore, from, token string) {
	t.Helper()
	place := map[string]driver.Location{
		"sqlite": datadir.Place(s.cfg.DataDir), "pgx": postgres.Place(s.cfg.Datastore), "mysql": mysql.Place(s.cfg.Datastore),
	}[s.driver]
	target, err := place.Target(&driver.Config{Cluster: driver.ClusterConfig{InitialClusterToken: token}, Logger: testaid.NoLog()}, true)
	testaid.Must(t, err)
	source, err := datadir.Place(from).Source(t.Context(), driver.SourceOptions{Logger: testaid.NoLog()})
	testaid.Must(t, err)
	defer source.Close()
	testaid.Must(t, errorOf(snapshot.Copy(t.Context(), datalog.NewSink(target, datalog.Options{}), source, nil)))
}

func TestClusterID(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	onEachSQLStore(t, func(t *testing.T, s *sqlStore) {
		shared := s.modestURL != ""
		expectIDAtStart(t, withToken(s.cfg, "pod-1"), "new data", idOfPod1)
		expectIDAtStart(t, withToken(s.cfg, "pod-2"), "with another token", idOfPod1)
		expectIDAtStart(t, s.cfg, "without the token", idOfPod1)
		s.exec(t, s.released...)
		expectIDAtStart(t, withToken(s.cfg, "pod-1"), "data of an earlier release", idReleased)

		source := testaid.ShortDir(t) // a source locks its directory
		expectIDAtStart(t, Config{DataDir: source}, "without a token", idOfDefault)
		restoreWithToken(t, s, source, "")
		if !shared {
			expectIDAtStart(t, withToken(s.cfg, "pod-1"), "restored without a token", idOfPod1)
			restoreWithToken(t, s, source, "pod-2")
			expectIDAtStart(t, withToken(s.cfg, "pod-1"), "restored with a token", idOfPod2)
			return
		}
		running := startNode(t, s.cfg)
		expectID(t, running, "restored without a token", idReleased)
		before := running.backend.Now()
		restoreWithToken(t, s, source, "pod-2")
		for now := before; now.Log == before.Log || now.Phase != driver.Serving; now = running.backend.Now() {
			select {
			case <-now.Next:
			case <-testaid.Context(t).Done():
				t.Fatal("the running instance does not notice the restore")
			}
		}
		expectID(t, running, "running during a restore with a token", idOfPod2)
		expectIDAtStart(t, withToken(s.cfg, "pod-1"), "started after it", idOfPod2)
	})
}

// TestClusterIDOfGrownCluster: a single server keeps its ID when it becomes a cluster, and
// a node that joins reports the same.
func TestClusterIDOfGrownCluster(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	for _, want := range []uint64{idOfPod1, idReleased} {
		dir := testaid.ShortDir(t)
		cfg := Fixture.Config(dir, 1, 1)
		s := sqliteStore(t)
		cfg.DataDir = s.cfg.DataDir
		expectIDAtStart(t, withToken(s.cfg, "pod-1"), "alone", idOfPod1)
		if want == idReleased {
			s.exec(t, s.released...)
		}
		first := startNode(t, cfg)
		expectID(t, first, "as the first node", want)
		testaid.Must(t, errorOf(first.client.MemberAdd(testaid.Context(t), []string{"unix://" + filepath.Join(dir, "p2")})))
		second := startNode(t, Fixture.Joining(dir, 2, 1, 2))
		etcdtest.AwaitNames(testaid.Context(t), t, first.client, 2)
		expectID(t, second, "on the node that joined", want)
		testaid.Must(t, second.Close())
		testaid.Must(t, first.Close())
	}
}

// TestClusterIDOfNewCluster: nodes that begin together agree, even if one of them ran alone
// before without receiving data.
func TestClusterIDOfNewCluster(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	alone, _ := start(t, Config{DataDir: filepath.Join(dir, "n1")})
	testaid.Must(t, alone.Close())
	nodes := startNodes(t, Fixture.Configs(dir, 3)...)
	want, _ := nodes[0].backend.node.IDs()
	for _, n := range nodes {
		expectID(t, n, n.set.Name, want)
	}
}
