package cluster_test

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/sirupsen/logrus"
	"github.com/sirupsen/logrus/hooks/test"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/datadir"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/certtest"
	"github.com/keelson-io/keelson/internal/testaid/etcdtest"
	"github.com/keelson-io/keelson/internal/testaid/nodetest"
	"github.com/keelson-io/keelson/pkg/embed"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// clusterNode is a node of a cluster in a test; all of its sockets are in dir.
type clusterNode struct {
	*testServer
	client *clientv3.Client
}

// nodeConfig is that of node number i of those whose numbers are in initial.
func nodeConfig(dir string, i int, state string, initial ...int) embed.Config {
	var nodes []string
	for _, n := range initial {
		nodes = append(nodes, fmt.Sprintf("n%d=unix://%s/p%d", n, dir, n))
	}
	return embed.Config{
		Name: fmt.Sprint("n", i), DataDir: filepath.Join(dir, fmt.Sprint("n", i)),
		ListenClientURLs: []string{fmt.Sprintf("unix://%s/c%d", dir, i)},
		Cluster: embed.ClusterConfig{
			InitialCluster: strings.Join(nodes, ","), InitialClusterState: state,
			HeartbeatInterval: 20 * time.Millisecond, ElectionTimeout: 500 * time.Millisecond,
			AnyReconfig: true, // tests need not wait
		},
	}
}

func startNode(t *testing.T, cfg embed.Config) clusterNode {
	t.Helper()
	s, _ := start(t, cfg)
	return clusterNode{s, clientOf(t, s)}
}

// startNodes starts a new cluster of three.
func startNodes(t *testing.T, dir string) []clusterNode {
	t.Helper()
	var all []clusterNode
	for i := 1; i <= 3; i++ {
		all = append(all, startNode(t, nodeConfig(dir, i, embed.ClusterStateNew, 1, 2, 3)))
	}
	return all
}

// raftLog is what tests ask of the log of a node.
type raftLog interface {
	Status() raftlog.Status
	Interrupt()
}

func raftOf(s *testServer) raftLog { return s.owner.Now().Log.(raftLog) }

// leaderAmong waits for a leader that all know and returns it and one that is not.
func leaderAmong(t *testing.T, nodes []clusterNode) (leader, follower clusterNode) {
	t.Helper()
	return nodetest.AwaitLeader(t, nodes, func(n clusterNode) raftlog.Status { return raftOf(n.testServer).Status() })
}

// sameHash makes sure that all nodes have the same data.
func sameHash(ctx context.Context, t *testing.T, nodes []clusterNode) {
	t.Helper()
	var hashes []uint32
	for _, n := range nodes {
		if _, err := n.client.Get(ctx, "k"); err != nil { // fences
			t.Fatalf("Get: %v", err)
		}
		h, err := n.client.HashKV(ctx, n.Endpoint(), 0)
		if err != nil {
			t.Fatalf("HashKV: %v", err)
		}
		hashes = append(hashes, h.Hash)
	}
	for _, h := range hashes {
		if h != hashes[0] {
			t.Errorf("the nodes have different data: %x", hashes)
		}
	}
}

func addLearner(t *testing.T, through clusterNode, dir string, i int) (id uint64) {
	t.Helper()
	added, err := through.client.MemberAddAsLearner(testaid.Context(t), []string{fmt.Sprintf("unix://%s/p%d", dir, i)})
	testaid.Must(t, err)
	return added.Member.ID
}

// start starts a server on cfg, in a directory of its own unless cfg has one,
// and on a unix socket there unless cfg says where.
func start(t *testing.T, cfg embed.Config) (*testServer, *test.Hook) {
	t.Helper()
	if cfg.DataDir == "" {
		cfg.DataDir = testaid.ShortDir(t)
	}
	if cfg.ListenClientURLs == nil {
		cfg.ListenClientURLs = []string{"unix://" + filepath.Join(cfg.DataDir, "k.sock")}
	}
	logger, hook := test.NewNullLogger()
	cfg.Logger = logrus.NewEntry(logger)
	s, err := launch(context.Background(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil && !errors.Is(err, eventlog.ErrRemoved) && !errors.Is(err, raftlog.ErrInterrupted) {
			t.Errorf("close: %v", err)
		}
	})
	return s, hook
}

func clientOf(t *testing.T, s *testServer) *clientv3.Client {
	t.Helper()
	return etcdtest.Connect(t, clientv3.Config{Endpoints: s.Endpoints()})
}

// readyNodes starts nodes with these configurations, and waits until all are ready.
func readyNodes(t *testing.T, configs ...embed.Config) []clusterNode {
	t.Helper()
	var nodes []clusterNode
	for _, cfg := range configs {
		nodes = append(nodes, startNode(t, cfg))
	}
	for _, n := range nodes {
		awaitReady(t, n.testServer)
	}
	return nodes
}

func awaitReady(t *testing.T, s *testServer) {
	t.Helper()
	select {
	case <-s.Ready():
	case <-testaid.Context(t).Done():
		t.Fatalf("%s waits for %s", s.cfg.Name, s.WaitsFor())
	}
}

// configsOf returns the configurations of a new cluster of three.
func configsOf(dir string) (configs []embed.Config) {
	for i := 1; i <= 3; i++ {
		configs = append(configs, nodeConfig(dir, i, embed.ClusterStateNew, 1, 2, 3))
	}
	return configs
}

func forced(cfg embed.Config) embed.Config {
	cfg.Cluster.ForceNewCluster = true
	return cfg
}

// refusedStart returns the error of a start that must fail for its configuration.
func refusedStart(t *testing.T, cfg embed.Config, want string) string {
	t.Helper()
	logger, _ := test.NewNullLogger()
	cfg.Logger = logrus.NewEntry(logger)
	s, err := launch(t.Context(), cfg)
	if err == nil {
		_ = s.Close()
	}
	if !errors.Is(err, embed.ErrConfig) || !strings.Contains(err.Error(), want) {
		t.Fatalf("the start of %s: %v, want %q", cfg.Name, err, want)
	}
	return err.Error()
}

// hasAll checks the number of members, and that the keys exist.
func (n clusterNode) hasAll(t *testing.T, members int, keys ...string) {
	t.Helper()
	if list, err := n.client.MemberList(testaid.Context(t)); err != nil || len(list.Members) != members {
		t.Fatalf("the members are %v, %v, want %d", list, err, members)
	}
	for _, key := range keys {
		if got, err := n.client.Get(testaid.Context(t), key); err != nil || len(got.Kvs) != 1 {
			t.Fatalf("%s: %v, %v", key, got, err)
		}
	}
}

func (n clusterNode) write(t *testing.T, key string) {
	t.Helper()
	for ctx := testaid.Context(t); ; {
		if _, err := n.client.Put(ctx, key, "v"); err == nil {
			return
		} else if ctx.Err() != nil { // else the leader has just changed
			t.Fatal(err)
		}
	}
}

// notes returns the notes of keelson check on dir.
func notes(t *testing.T, dir string) string {
	t.Helper()
	report, err := datadir.Place(dir).Check(t.Context(), nil)
	testaid.Must(t, err)
	return strings.Join(report.Notes, "\n")
}

// nodeMetrics are the numbers in what /metrics of a node shows, by name and
// labels.
func nodeMetrics(t *testing.T, n clusterNode) map[string]float64 {
	t.Helper()
	m := make(map[string]float64)
	for _, found := range regexp.MustCompile(`(?m)^([^# ]\S*) (\S+)$`).FindAllStringSubmatch(metricsOf(t, n.testServer), -1) {
		v, err := strconv.ParseFloat(found[2], 64)
		if err != nil {
			t.Fatal(err)
		}
		m[found[1]] = v
	}
	return m
}

// problems returns what keelson check finds in dir.
func problems(t *testing.T, dir string) string {
	t.Helper()
	report, err := datadir.Place(dir).Check(t.Context(), func(int64, int64) {})
	testaid.Must(t, err)
	if report.Count() == 0 {
		return ""
	}
	return fmt.Sprintf("%+v", report)
}

// metricsOf returns what /metrics of s shows.
func metricsOf(t *testing.T, s *testServer) string { return nodetest.Metrics(t, s.Endpoint()) }

// withPeerTLS gives the node of cfg a certificate of ca, whose common name is the node's name.
func withPeerTLS(t *testing.T, cfg embed.Config, ca *certtest.Authority, dir string) embed.Config {
	t.Helper()
	ca.Write(t, filepath.Join(dir, "peer-ca.crt"))
	ca.IssueAs(t, dir, cfg.Name, func(c *x509.Certificate) { c.DNSNames = []string{"localhost"} })
	cfg.Cluster.InitialCluster = strings.ReplaceAll(cfg.Cluster.InitialCluster, "unix://", "unixs://")
	cfg.Cluster.PeerTLS = embed.TLS{
		CertFile: filepath.Join(dir, cfg.Name+".crt"), KeyFile: filepath.Join(dir, cfg.Name+".key"), TrustedCAFile: filepath.Join(dir, "peer-ca.crt"),
	}
	return cfg
}
