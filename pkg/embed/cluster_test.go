package embed

import (
	"crypto/x509"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/certtest"
	"github.com/keelson-io/keelson/internal/testaid/etcdtest"
	"github.com/keelson-io/keelson/internal/testaid/nodetest"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// clusterNode is a node of a cluster in a test; all of its sockets are in dir.
type clusterNode struct {
	*Server
	client *clientv3.Client
}

// nodeConfig is that of node number i of those whose numbers are in initial.
func nodeConfig(dir string, i int, state string, initial ...int) Config {
	var nodes []string
	for _, n := range initial {
		nodes = append(nodes, fmt.Sprintf("n%d=unix://%s/p%d", n, dir, n))
	}
	return Config{
		Name: fmt.Sprint("n", i), DataDir: filepath.Join(dir, fmt.Sprint("n", i)),
		ListenClientURLs: []string{fmt.Sprintf("unix://%s/c%d", dir, i)},
		Cluster: ClusterConfig{
			InitialCluster: strings.Join(nodes, ","), InitialClusterState: state,
			HeartbeatInterval: 20 * time.Millisecond, ElectionTimeout: 500 * time.Millisecond,
			AnyReconfig: true, // tests need not wait
		},
	}
}

func startNode(t *testing.T, cfg Config) clusterNode {
	t.Helper()
	s, _ := start(t, cfg)
	return clusterNode{s, clientOf(t, s)}
}

// startNodes starts a new cluster of three.
func startNodes(t *testing.T, dir string) []clusterNode {
	t.Helper()
	var all []clusterNode
	for i := 1; i <= 3; i++ {
		all = append(all, startNode(t, nodeConfig(dir, i, ClusterStateNew, 1, 2, 3)))
	}
	return all
}

// raftLog is what tests ask of the log of a node.
type raftLog interface {
	Status() raftlog.Status
	Interrupt()
}

func raftOf(s *Server) raftLog { return s.backend.newest().data.(raftLog) }

// leaderAmong waits for a leader that all know and returns it and one that is not.
func leaderAmong(t *testing.T, nodes []clusterNode) (leader, follower clusterNode) {
	t.Helper()
	return nodetest.AwaitLeader(t, nodes, func(n clusterNode) raftlog.Status { return raftOf(n.Server).Status() })
}

// readyNodes starts nodes with these configurations, and waits until all are ready.
func readyNodes(t *testing.T, configs ...Config) []clusterNode {
	t.Helper()
	var nodes []clusterNode
	for _, cfg := range configs {
		nodes = append(nodes, startNode(t, cfg))
	}
	for _, n := range nodes {
		awaitReady(t, n.Server)
	}
	return nodes
}

func awaitReady(t *testing.T, s *Server) {
	t.Helper()
	select {
	case <-s.Ready():
	case <-testaid.Context(t).Done():
		t.Fatalf("%s waits for %s", s.set.Name, s.WaitsFor())
	}
}

// configsOf returns the configurations of a new cluster of three.
func configsOf(dir string) (configs []Config) {
	for i := 1; i <= 3; i++ {
		configs = append(configs, nodeConfig(dir, i, ClusterStateNew, 1, 2, 3))
	}
	return configs
}

func forced(cfg Config) Config {
	cfg.Cluster.ForceNewCluster = true
	return cfg
}

// TestReadyIsPublished: as soon as any signal says that a node is ready, the member list has
// its client URLs, also after a restart with other ones.
func TestReadyIsPublished(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	configs := configsOf(dir)
	signals := []func(*Server) bool{
		func(s *Server) bool { return answersOK(s, "/readyz") },
		func(s *Server) bool { return answersOK(s, "/health") },
		func(s *Server) bool { return s.WaitsFor() == "" },
	}
	for round := range 2 {
		var nodes []clusterNode
		for i, cfg := range configs {
			cfg.AdvertiseClientURLs = []string{fmt.Sprintf("unix://%s/advertised%d-%d", dir, i, round)}
			nodes = append(nodes, startNode(t, cfg))
		}
		for i, n := range slices.Backward(nodes) {
			for ctx := testaid.Context(t); !signals[(i+2*round+1)%3](n.Server); time.Sleep(time.Millisecond) {
				if ctx.Err() != nil {
					t.Fatalf("%s is not ready", n.set.Name)
				}
			}
			for _, m := range n.backend.node.Members() {
				if m.ID == n.backend.memberID && !slices.Equal(m.ClientURLs, n.advertise) {
					t.Errorf("start %d: %s is ready, and the member list has %v", round+1, n.set.Name, m.ClientURLs)
				}
			}
		}
		nodetest.CloseNodes(t, nodes...)
	}
}

func answersOK(s *Server, path string) bool {
	w := httptest.NewRecorder()
	s.http.Handler.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
	return w.Code == http.StatusOK
}

// TestLeftoverForceKeepsHistory: only a flag that is obeyed lets the history restart.
func TestLeftoverForceKeepsHistory(t *testing.T) {
	t.Parallel()
	cfg := nodeConfig(testaid.ShortDir(t), 1, ClusterStateNew, 1)
	nodetest.CloseNodes(t, readyNodes(t, cfg)...)
	n := readyNodes(t, forced(cfg))[0]
	nodetest.CloseNodes(t, n)
	if n.backend.aboutToForce() {
		t.Error("a leftover flag counts as obeyed")
	}
	testaid.Must(t, os.Remove(filepath.Join(cfg.DataDir, "raft", "force-new-cluster.used")))
	if !n.backend.aboutToForce() {
		t.Error("a new flag counts as ignored")
	}
}

// withPeerTLS gives the node of cfg a certificate of ca, whose common name is the node's name.
func withPeerTLS(t *testing.T, cfg Config, ca *certtest.Authority, dir string) Config {
	t.Helper()
	ca.Write(t, filepath.Join(dir, "peer-ca.crt"))
	ca.IssueAs(t, dir, cfg.Name, func(c *x509.Certificate) { c.DNSNames = []string{"localhost"} })
	cfg.Cluster.InitialCluster = strings.ReplaceAll(cfg.Cluster.InitialCluster, "unix://", "unixs://")
	cfg.Cluster.PeerTLS = TLS{
		CertFile: filepath.Join(dir, cfg.Name+".crt"), KeyFile: filepath.Join(dir, cfg.Name+".key"), TrustedCAFile: filepath.Join(dir, "peer-ca.crt"),
	}
	return cfg
}

// TestPeerWarnings: each setting that lets clients get around their rights is warned of when
// users are enabled later, and the advised ones are not.
func TestPeerWarnings(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]string{"http": "whoever reaches", "one CA": "also signs clients", "two CAs": "", "named nodes": ""} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir, ca := testaid.ShortDir(t), certtest.New(t)
			cfg := withPeerTLS(t, nodeConfig(dir, 1, ClusterStateNew, 1), ca, dir)
			switch name {
			case "http":
				cfg.Cluster.InitialCluster, cfg.Cluster.PeerTLS = "n1=http://127.0.0.1:0", TLS{}
			case "two CAs":
				ca = certtest.Named(t, "clients")
			case "named nodes":
				cfg.Cluster.PeerTLS.AllowedCNs = []string{"n1"}
			}
			ca.Write(t, filepath.Join(dir, "ca.crt"))
			ca.Issue(t, dir, "server")
			cfg.TLS = TLS{CertFile: filepath.Join(dir, "server.crt"), KeyFile: filepath.Join(dir, "server.key"), TrustedCAFile: filepath.Join(dir, "ca.crt")}
			cfg.ListenClientURLs, cfg.BcryptCost = append(cfg.ListenClientURLs, fmt.Sprintf("unixs://%s/secure", dir)), 4
			s, hook := start(t, cfg)
			awaitReady(t, s)
			if want == "" {
				if warning := s.peerWarning(); warning != "" {
					t.Error(warning)
				}
				return
			}
			etcdtest.EnableUsers(t, etcdtest.Connect(t, clientv3.Config{Endpoints: []string{s.Endpoint()}}))
			testaid.AwaitLine(t, hook, want)
		})
	}
}
